"""Earlier module paths of `hlf`, and where each module is now.

Programs that were written for a released version import these paths. A package's line also covers its modules. If one
of them was renamed as well, its line starts from the package's present path.
"""

MOVED = {
    "hlf.chaincode.admission": "hlf.chaincode.concurrency_limit",
    "hlf.chaincode.setting": "hlf.chaincode.env",
    "hlf.devnet.admission": "hlf.devnet.add_organisation",
    "hlf.devnet.ca.authority": "hlf.authority",
    "hlf.devnet.configured": "hlf.devnet.initial_chaincodes",
    "hlf.devnet.inside": "hlf.devnet.inprocess_chaincode",
    "hlf.devnet.naming": "hlf.devnet.chaincode_names",
    "hlf.machine": "hlf.osutil",
    "hlf.osutil.companion": "hlf.osutil.child_process",
    "hlf.osutil.installing": "hlf.osutil.pip_hint",
    "hlf.osutil.moved": "hlf.import_aliases",
    "hlf.osutil.outside": "hlf.osutil.http_client",
    "hlf.osutil.system": "hlf.osutil.portability",
    "hlf.osutil.wholefile": "hlf.osutil.atomic_write",
}
