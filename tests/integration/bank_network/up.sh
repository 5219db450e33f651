# A network that knows nothing of fabric-fl: three banks and an insurer.
# It has four SmartBFT orderers and mutual TLS. Nord has two peers; the second uses CouchDB if that is installed.
#
# Source this in bash, in an empty folder, with 40 free ports in PORTS. The servers are that shell's jobs.
# ORGANISATION/env then holds the variables of each administrator.

here=$(dirname "${BASH_SOURCE[0]}")
. "$here/certificates.sh"

peers=(Nord/peer0 Nord/peer1 See/peer0 Berg/peer0 Insurer/peer0)
declare -A address process
set -- $PORTS
for name in "${peers[@]}" "${peers[@]/%/-chaincode}" orderer{1..4}{,-admin} {Nord,See,Berg,Insurer}/{ca,contract,store} couchdb; do
  address[$name]=127.0.0.1:$1
  shift
done

retry() { for _ in {1..200}; do "$@" 2> retry.log && return; sleep 0.5; done; cat retry.log >&2; false; }
as() { (. "$1/env"; "${@:2}"); }
fill() { eval "cat <<END
$(cat "$here/$1")
END"; }

start_peer() {
  FABRIC_CFG_PATH=$PWD/$1 peer node start >> "$1/log" 2>&1 &
  process[$1]=$!
  retry as "${1%/*}" env CORE_PEER_ADDRESS="${address[$1]}" peer channel list
}

kill_peer() { kill -KILL "${process[$1]}"; wait "${process[$1]}" || true; }

for org in Nord See Berg Insurer; do
  cat > "$org/env" <<END
export FABRIC_LOGGING_SPEC=warning FABRIC_CFG_PATH=$PWD/$org/peer0 FABRIC_CA_CLIENT_HOME=$PWD/$org/registrar
export CORE_PEER_LOCALMSPID=${org}MSP CORE_PEER_MSPCONFIGPATH=$PWD/$org/admin/msp CORE_PEER_ADDRESS=${address[$org/peer0]}
export CORE_PEER_TLS_ROOTCERT_FILE=$PWD/$org/tls.pem CORE_PEER_TLS_CLIENTAUTHREQUIRED=true
export CORE_PEER_TLS_CLIENTCERT_FILE=$PWD/$org/admin/tls.pem CORE_PEER_TLS_CLIENTKEY_FILE=$PWD/$org/admin/tls.key
CHANNEL=banks ORDERER_ADDRESS=${address[orderer1]} ORDERER_CA=$PWD/Ordering/tls.pem
CA_URL=https://${address[$org/ca]} CA_TLS=$PWD/$org/tls.pem CA_CERT=$PWD/$org/ca.pem CA_KEY=$PWD/$org/ca.key
CONTRACT_ADDRESS=${address[$org/contract]} STORE_ADDRESS=${address[$org/store]} SECOND_PEER=${address[$org/peer1]:-}
PEERS=($(for bank in Nord See Berg; do echo --peerAddresses "${address[$bank/peer0]}" --tlsRootCertFiles "$PWD/$bank/tls.pem"; done))
END
done

for org in Nord See; do  # Berg runs no Fabric CA.
  server $org fabric-ca
  cat $org/ca.pem Group/ca.pem > $org/fabric-ca/ca-chain.pem
  FABRIC_CA_SERVER_OPERATIONS_LISTENADDRESS=127.0.0.1:0 fabric-ca-server start -H "$PWD/$org/fabric-ca" -b admin:adminpw \
    --address 127.0.0.1 --port "${address[$org/ca]#*:}" --ca.certfile ../ca.pem --ca.keyfile ../ca.key \
    --tls.enabled --tls.certfile tls.pem --tls.keyfile tls.key > $org/fabric-ca/log 2>&1 &
  retry as $org fabric-ca-client enroll -u "https://admin:adminpw@${address[$org/ca]}" --tls.certfiles "$PWD/$org/tls.pem"
done

policies() {
  printf "\n            %s: {Type: Signature, Rule: OR('$1.%s')}" Readers member Writers member Admins admin Endorsement peer
}
fill configtx.yaml.in > configtx.yaml
configtxgen -configPath . -profile Banks -channelID banks -outputBlock first.block

for name in orderer{1..4}; do
  fill orderer.yaml.in > Ordering/$name/orderer.yaml
  FABRIC_CFG_PATH=$PWD/Ordering/$name orderer > Ordering/$name/log 2>&1 &
  retry osnadmin channel join -o "${address[$name-admin]}" --channelID banks --config-block first.block \
    --ca-file Ordering/tls.pem --client-cert Ordering/admin/tls.pem --client-key Ordering/admin/tls.key
done

declare -A database
if couchdb=$(command -v couchdb); then
  database[Nord/peer1]=CouchDB
  fill couchdb.ini.in > couchdb.ini
  echo '+Bd -noinput +sbwt none +sbwtdcpu none +sbwtdio none' > vm.args  # Without a name, Erlang starts no daemon.
  COUCHDB_ARGS_FILE=$PWD/vm.args COUCHDB_INI_FILES="etc/default.ini $PWD/couchdb.ini" "$couchdb" > couchdb.log 2>&1 &
fi

# A builder for chaincode as a service, as in Fabric's manual. A build from source lacks that of Fabric's release.
mkdir -p builder/bin
printf '#!/bin/sh\n%s\n' '[ "$(jq -r .type "$2/metadata.json")" = ccaas ]' > builder/bin/detect
printf '#!/bin/sh\n%s\n' 'cp "$1/connection.json" "$3"' > builder/bin/build
printf '#!/bin/sh\n%s\n' 'install -D "$1/connection.json" "$2/chaincode/server/connection.json"' > builder/bin/release
chmod +x builder/bin/*

for name in "${peers[@]}"; do
  org=${name%/*}
  fill core.yaml.in > "$name/core.yaml"
  start_peer "$name"
  as "$org" env CORE_PEER_ADDRESS="${address[$name]}" peer channel join -b first.block
done
