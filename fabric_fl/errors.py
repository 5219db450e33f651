"""The SDK's exceptions.

Every error carries a stable `code`, and a `remedy` that says what to do about it; commands print both.

    FabricFLError
    ├── AddedKindError                   a kind of model needs a package that is not installed
    ├── AggregationError                 the updates cannot be aggregated
    ├── ApprovalError                    an approval cannot be requested, given or withdrawn
    ├── ApprovalMissing                  the task needs an approval, or was declined
    ├── ApprovalsUnavailableError        the code that checks approvals cannot be loaded
    ├── AssignmentsError                 assignments.yaml is not valid
    ├── BlobError                        a blob whose content is invalid
    ├── BlobStoreError                   a store failed
    │   ├── BlobCorruptError             it has other bytes under the digest
    │   ├── BlobMissingError             it has none
    │   ├── BlobUnavailableError         no store has the blob
    │   ├── BlobUnreachableError         it does not answer
    │   │   ├── BlobRefusedError         it does not let this organisation read, or delete
    │   │   └── StoreDriverError         its driver is not installed
    │   ├── StoreFullError               it is full
    │   ├── StoreUnknownError            participant.json names no store of that organisation
    │   └── StoreWaitError               it cannot be written at the moment
    ├── CAError                          a certificate authority refused
    ├── CAMissing                        the extra `ca` is not installed
    ├── CAUnavailable                    it does not answer
    ├── ContractTooOldError              the channel's contract must be upgraded
    ├── CopyMissing                      the copy of the ledger is not ready yet
    ├── CrossingError                    a linked analysis cannot continue
    ├── CheckpointError                  a reader's position cannot be read
    ├── DamagedFileError                 a file that fabric-fl has written cannot be read
    ├── DeviceError                      an organisation's devices cannot be registered or served
    ├── DraftMissing                     the draft of a question does not exist
    ├── ExampleError                     a process of an example failed
    ├── ExamplesMissingError             the examples' data is not installed
    ├── ExposureError                    a masked task would, with other tasks, reveal an organisation's update
    ├── FileRefused                      a table cannot be added, or is no longer stored
    ├── FlowerAppError                   a Flower App cannot be loaded, or a task cannot express it
    ├── GatewayError                     a call to the ledger failed
    │   ├── CommitError                  committed as invalid: decide anew
    │   │   └── RepeatedConflictError    one organisation keeps changing what the call reads
    │   ├── CommitStatusError            sent; whether it was committed is unknown: ask again
    │   ├── EndorseError                 not endorsed; nothing was sent to the orderer
    │   ├── EvaluateError                a query was not answered
    │   ├── EventsError                  a stream of events ended
    │   │   └── BlockMissing             the peer does not have the block to begin with
    │   └── SubmitError                  perhaps not sent: submit the same transaction again
    ├── HSMError                         a signing key in a hardware security module cannot be used
    ├── IdentityExists                   a key would be overwritten
    ├── JobError                         a job cannot be started or stopped from the web interface
    ├── JobRunningError                  another process takes part in the task from the same private folder
    ├── JournalError                     the private folder cannot be read or written
    ├── KindOptionError                  a kind of model cannot be made with a task's options
    │   └── StudyError                   an analysis cannot be run with these options or data
    ├── LearningError                    training or evaluation cannot continue
    │   ├── DataError                    the organisation's data do not fit
    │   │   └── SamePatientsError        the table may hold patients of another population
    │   ├── LearningUnavailableError     no TensorFlow Federated here
    │   ├── ModelError                   the task's model cannot be used
    │   │   └── TFFModelError            a model of TensorFlow Federated needs another route
    │   ├── OptionError                  a trainer was given an option that it cannot use
    │   ├── TrainerError                 a method of the trainer returned what cannot be used
    │   │   └── LostWeightsError         the user's code has removed an array that is still needed
    │   └── TrainingError                training diverged
    ├── LedgerFormatError                the contract's answer is of a newer version
    ├── ListeningError                   the web interface or the monitoring port cannot listen at that address
    ├── LoginError                       a log-in to the web interface failed
    ├── LedgerRefused                    the contract refused, with its own code
    ├── MaskingError                     an update cannot be masked, and is not sent
    ├── MessageError                     a party of a linked analysis sent an invalid message
    ├── NetworkError                     `fabric-fl network` cannot continue
    │   ├── BackupError                  a backup cannot be made or restored
    │   ├── ConsortiumError              consortium.yaml is not valid
    │   ├── EngineError                  no engine, or not the one that was asked for
    │   │   ├── DockerError              Docker does not answer, or refused
    │   │   └── ToolError                one of Fabric's programs failed
    │   │       └── FewApprovalsError    too few organisations have approved the chaincode
    │   ├── ExchangeError                a file that another organisation shared is not valid
    │   ├── InvitationError              an invitation or a request to join cannot be used
    │   ├── NetworkChangedError          another network exists there
    │   ├── UpgradeError                 the installed contract cannot replace the one that runs
    │   ├── NoNetworkError               no network exists there
    │   ├── NotReadyError                it does not get ready in time
    │   ├── OrdererError                 an orderer cannot be added or removed, or cannot rejoin
    │   ├── OthersAwaitedError           other organisations' files have not been imported yet
    │   └── PortTakenError               another process uses the port
    ├── NewerRulesError                  the export needs a later release of the contract
    ├── NotebookPackageError             a table or plot needs a package that is not installed
    ├── NotFiniteError                   an update holds NaN or infinity
    ├── NotNamedError                    the task names this organisation neither as trainer nor as validator
    ├── NotSignedError                   there is no signature, and no key to make one
    ├── PasskeyError                     a passkey's signature is not valid
    ├── PeopleError                      the list of colleagues cannot be read or changed, or lacks a person
    ├── PlanError                        a task differs from its plan, or the plan has expired
    ├── ProfileError                     an organisation's folder or profile is not valid
    ├── ReceiptError                     a model's receipt cannot be had from the peers, or is not valid
    ├── RoleMissing                      a person lacks the role for an action in the web interface
    ├── RuleError                        a task's own rule is missing, is another one, or cannot be used this way
    │   └── RuleFailedError              it has raised an exception, or has returned unusable factors
    ├── SchemaError                      a schema is not valid
    │   └── CrossingFileError            a file of a linked analysis is not valid
    ├── SiteColumnError                  an analysis would reveal the totals of single organisations
    ├── SpentError                       the spent privacy budget is not known
    ├── TableError                       a table cannot be read, or does not fit the schema
    │   └── OpenQuestionError            its owner must answer a question first
    ├── TaskFileError                    a task file is not valid
    ├── TaskNeededError                  an ended task's files cannot be freed now
    ├── TemporarySpaceError              an export's blocks cannot be written to the temporary folder
    ├── UnknownNameError                 no organisation has this name
    ├── UpdatesMaskedError               the single updates of a masked task cannot be read
    ├── WarningError                     a filter has made a warning an error
    ├── WarningFilterError               a filter for warnings is not valid
    └── WorkerError                      a process that aggregates or trains has failed
"""

from __future__ import annotations

from hlf.errors import FabricError

FabricFLError = FabricError
"""Base of everything that this SDK raises on purpose, its client of Hyperledger Fabric included."""
