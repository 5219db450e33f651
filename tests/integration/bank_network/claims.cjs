// The insurer's application, on Fabric's official Node shim: node claims.cjs ADDRESS CHAINCODE_ID

'use strict';

const shim = require('fabric-shim');

const functions = {
    // CouchDB returns this JSON with its keys in another order.
    file: (stub, key) => stub.putState(key, Buffer.from('{"owner":"a","amount":10}')),
    guard(stub, key) {
        const policy = new shim.KeyEndorsementPolicy();
        policy.addOrgs('MEMBER', 'InsurerMSP');
        return stub.setStateValidationParameter(key, policy.getPolicy());
    },
    async offer(stub, key) {
        if ((await stub.getPrivateData('offers', key)).length) {
            throw new Error('the last offer has not expired');
        }
        await stub.putPrivateData('offers', key, Buffer.from('7'));
    },
};

const chaincode = {
    Init: async () => shim.success(),
    async Invoke(stub) {
        const [name, key] = stub.getArgs();
        return functions[name](stub, key).then(() => shim.success(), (error) => shim.error(error.message));
    },
};

const [address, ccid] = process.argv.slice(2);
shim.server(chaincode, { ccid, address }).start();
