# A training task. On the ledger it never changes. `architecture` and `initial` name files beside this one.
schema: 1
id: cancer

trainers: [Org1MSP, Org2MSP, Org3MSP]
validators: [Org1MSP, Org2MSP, Org3MSP]
q: 2            # how many validators must compute the same bytes
rounds: 5
start: joined   # the task starts when all trainers have joined

model:
  kind: keras
  architecture: out/model.json
  loss: binary_crossentropy
  initial: out/initial.safetensors
training: {optimizer: sgd, learning_rate: "0.1", epochs: 2, batch_size: 16}
server: {step: fedavg, learning_rate: "1"}
max_examples: 1000

# Updates are masked, so members read only their sum. `fabric-fl docs privacy` says what that still reveals.
scoring: {rule: merit}  # pay by contribution, as the other hospitals measure it on their held-out records
budget: 900             # tokens, divided equally among the rounds
horizon_rounds: 5
