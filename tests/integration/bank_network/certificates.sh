# The organisations' CAs and identities, made with openssl. Nord and See belong to one group, and share its root.

# certificate FILE ISSUER SUBJECT EXTENSION...: write FILE.key and FILE.pem. A root is its own issuer.
certificate() {
  local file=$1 signer=(-CA "$2.pem" -CAkey "$2.key")
  [ "$1" != "$2" ] || signer=(-signkey "$1.key")
  mkdir -p "$(dirname "$file")"
  openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$file.key"
  openssl req -new -key "$file.key" -subj "$3" | openssl x509 -req "${signer[@]}" -days 3650 -out "$file.pem" \
    -set_serial "0x$(openssl rand -hex 16)" -extfile <(printf '%s\n' subjectKeyIdentifier=hash "${@:4}")
}

authority() {
  certificate "$1" "$2" "/O=${1%/*}/CN=${1#*/}" basicConstraints=critical,CA:true keyUsage=critical,keyCertSign,cRLSign
}

# organisation NAME CLIENT ADMIN PEER [PARENT]: its CAs and its MSP, with these names of units.
organisation() {
  local kind
  for kind in "" tls; do
    authority "$1/${kind}ca" "${5:-$1}/${kind}ca"
    install -D "${5:-$1}/${kind}ca.pem" "$1/msp/${kind}cacerts/ca.pem"
    [ $# = 4 ] || install -D "$1/${kind}ca.pem" "$1/msp/${kind}intermediatecerts/ca.pem"
  done
  cat "$1"/msp/tls*/ca.pem | tee "$1/tls.pem" >> tls.pem
  cat > "$1/msp/config.yaml" <<END
NodeOUs:
  Enable: true
  ClientOUIdentifier: {OrganizationalUnitIdentifier: $2}
  AdminOUIdentifier: {OrganizationalUnitIdentifier: $3}
  PeerOUIdentifier: {OrganizationalUnitIdentifier: $4}
  OrdererOUIdentifier: {OrganizationalUnitIdentifier: orderer}
END
  identity "$1" admin "$3"
  identity "$1" peer0 "$4"
  server "$1" store
}

# server ORGANISATION NAME: a TLS certificate, which clients can use too.
server() {
  certificate "$1/$2/tls" "$1/tlsca" "/O=$1/CN=$2" subjectAltName=IP:127.0.0.1 extendedKeyUsage=serverAuth,clientAuth
}

# identity ORGANISATION NAME UNIT
identity() {
  server "$1" "$2"
  certificate "$1/$2/id" "$1/ca" "/O=$1/OU=$3/CN=$2" keyUsage=digitalSignature
  cp -r "$1/msp" "$1/$2"
  install -D "$1/$2/id.pem" "$1/$2/msp/signcerts/cert.pem"
  install -D "$1/$2/id.key" "$1/$2/msp/keystore/key_sk"
}

authority Group/ca Group/ca
authority Group/tlsca Group/tlsca
organisation Nord client admin peer Group
organisation See client admin peer Group
organisation Berg client admin peer
organisation Insurer Client Admin Peer
organisation Ordering client admin peer
identity Nord peer1 peer
for number in 1 2 3 4; do identity Ordering "orderer$number" orderer; done
