# What an operator deploys beside a peer.
# Build it in the project's folder: docker build --file chaincode/Dockerfile --tag fabric-fl-chaincode .
FROM python:3.15-slim AS build
WORKDIR /src
# pip stays behind
RUN python -m venv --without-pip /opt/chaincode
COPY chaincode/requirements.txt chaincode/
RUN pip --python /opt/chaincode/bin/python install --no-cache-dir --require-hashes -r chaincode/requirements.txt
COPY hlf/__init__.py hlf/
COPY hlf/chaincode hlf/chaincode
COPY chaincode chaincode
RUN pip --python /opt/chaincode/bin/python install --no-cache-dir --no-deps ./chaincode

FROM python:3.15-slim
COPY --from=build /opt/chaincode /opt/chaincode
# Not root, and the owner of nothing: the program writes no file, so a read-only file system is enough for it.
USER 65532:65532
ENV CHAINCODE_SERVER_ADDRESS=0.0.0.0:9999 \
    PYTHONDONTWRITEBYTECODE=1 \
    PYTHONUNBUFFERED=1
EXPOSE 9999
# CHAINCODE_ID, FL_CONSORTIUM and the TLS files come from the operator; SIGTERM drains within the 10 s that
# `docker stop` grants.
ENTRYPOINT ["/opt/chaincode/bin/fl-chaincode"]
