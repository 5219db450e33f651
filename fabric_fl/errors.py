"""The SDK's exceptions.

Every error carries a stable `code`, and a `remedy` that says what to do about it; commands print both.

    FabricFLError
    ├── AddedKindError                   a kind of model that a package adds which is not installed here
    ├── AggregationError                 an update set that cannot be aggregated
    ├── ApprovalError                    a decision about what leaves the house cannot be taken like this
    ├── ApprovalMissing                  somebody must approve first what leaves the house
    ├── BlobError                        a blob whose content is invalid
    ├── BlobStoreError                   a store failed
    │   ├── BlobCorruptError             it has other bytes under the digest
    │   ├── BlobMissingError             it has none
    │   ├── BlobUnavailableError         no store has the blob
    │   ├── BlobUnreachableError         it does not answer
    │   │   ├── BlobRefusedError         it does not let this organisation read, or delete
    │   │   └── StoreDriverError         the package that speaks to it is not installed
    │   ├── StoreFullError               it takes nothing more
    │   ├── StoreUnknownError            participant.json names none of the organisation
    │   └── StoreWaitError               it takes nothing at the moment
    ├── CAError                          a certificate authority refused
    ├── CAMissing                        the extra that speaks to one is not installed
    ├── CAUnavailable                    it does not answer
    ├── CopyMissing                      the coordinator's copy of the ledger is being made
    ├── CrossingError                    columns of different organisations cannot be analysed together
    ├── CheckpointError                  a reader's position cannot be read
    ├── DeviceError                      an organisation's devices cannot be registered or served
    ├── DraftMissing                     a question that somebody was writing is not there
    ├── ExampleError                     a process of an example failed
    ├── ExamplesMissingError             the examples' data is not installed
    ├── FileRefused                      a table is not taken at the desk, or not there any more
    ├── GatewayError                     a call to the ledger failed
    │   ├── CommitError                  committed as invalid: decide anew
    │   ├── CommitStatusError            sent; whether it was committed is unknown: ask again
    │   ├── EndorseError                 not endorsed; nothing was sent to the orderer
    │   ├── EvaluateError                a query was not answered
    │   ├── EventsError                  a stream of events ended
    │   │   └── BlockMissing             the peer does not have the block to begin with
    │   └── SubmitError                  perhaps not sent: submit the same transaction again
    ├── IdentityExists                   a key would be overwritten
    ├── JobRunningError                  another process takes part in the task from the same private folder
    ├── JournalError                     the private folder cannot be read or written
    ├── LearningError                    training or evaluation cannot go on
    │   ├── DataError                    the organisation's data do not fit
    │   │   └── SamePatientsError        the table may hold patients of another population
    │   ├── LearningUnavailableError     no TensorFlow Federated here
    │   ├── ModelError                   the task's model cannot be used
    │   ├── OptionError                  a trainer was given an option that it cannot use
    │   ├── TrainerError                 a method of the trainer returned what cannot be used
    │   └── TrainingError                training diverged
    ├── LedgerFormatError                the contract's answer is of a newer version
    ├── ListeningError                   the coordinator's page cannot be served there
    ├── LoginError                       somebody could not log in to it
    ├── LedgerRefused                    the contract refused, with its own code
    ├── MaskingError                     an update cannot be masked, and is not sent
    ├── MessageError                     an organisation sent what its exchange does not want
    ├── NetworkError                     `fabric-fl network` cannot go on
    │   ├── ConsortiumError              a line of consortium.yaml
    │   ├── EngineError                  no engine, or not the one that was asked for
    │   │   ├── DockerError              Docker does not answer, or refused
    │   │   └── ToolError                one of Fabric's programs failed
    │   ├── ExchangeError                what another organisation's machine sent does not fit
    │   ├── InvitationError              an invitation or a request to join cannot be used
    │   ├── NetworkChangedError          another network exists there
    │   ├── NoNetworkError               no network exists there
    │   ├── NotReadyError                it does not get ready in time
    │   ├── OthersAwaitedError           what other organisations' machines send is not here yet
    │   └── PortTakenError               somebody else listens there
    ├── NotebookPackageError             what a notebook shows needs a package that is not installed
    ├── NotFiniteError                   an update holds NaN or infinity
    ├── NamedError                       a study's sums would be told for single organisations
    ├── NotNamedError                    the task names this organisation neither as trainer nor as validator
    ├── NotSignedError                   no signature was given and nobody can make one
    ├── PasskeyError                     a passkey's answer does not hold
    ├── PeopleError                      who may use the pages of a house cannot be read, or he is not among them
    ├── PlanError                        a task is not what its participants were asked
    ├── PartError                        a participation cannot be begun or ended like this
    ├── ProfileError                     an organisation's folder or profile
    ├── RoleMissing                      somebody may not do on a page what he asked for
    ├── SchemaError                      a line of what the columns of a table mean
    │   └── CrossingFileError            of how columns of different organisations are analysed
    ├── ShownError                       a masked task would show somebody's update together with others
    ├── SpentError                       nobody can say what is spent of privacy budgets
    ├── StudyError                       what a regression, survival analysis or set of trees asks for
    ├── TableError                       a file that does not fit it
    │   └── OpenQuestionError            its owner must answer a question first
    ├── TaskFileError                    a line of a task's file
    ├── UnknownNameError                 no organisation has this name
    └── WorkerError                      the process that aggregates
"""

from __future__ import annotations

from hlf.errors import FabricError

FabricFLError = FabricError
"""Base of everything that this SDK raises on purpose, its client of Hyperledger Fabric included."""
