# Deploy the insurer's application, and use it. Source this after up.sh; `claim FUNCTION KEY` then calls it.

ordered() {
  peer "$@" -C "$CHANNEL" -o "$ORDERER_ADDRESS" --tls --cafile "$ORDERER_CA" \
    --clientauth --certfile "$CORE_PEER_TLS_CLIENTCERT_FILE" --keyfile "$CORE_PEER_TLS_CLIENTKEY_FILE"
}
commit() { ordered lifecycle chaincode commit "$@" "${PEERS[@]}"; }
claim() { as Insurer ordered chaincode invoke -n claims -c "{\"Args\":[\"$1\",\"$2\"]}" --waitForEvent; }

echo "{\"address\": \"${address[Insurer/contract]}\", \"dial_timeout\": \"30s\"}" > connection.json
echo '{"type": "ccaas", "label": "claims"}' > metadata.json
echo "[{\"name\": \"offers\", \"policy\": \"OR('InsurerMSP.member')\", \"blockToLive\": 2}]" > collections.json
tar czf code.tar.gz connection.json
tar czf claims.tgz metadata.json code.tar.gz
package=$(as Insurer peer lifecycle chaincode calculatepackageid claims.tgz)
node "$here/claims.cjs" "${address[Insurer/contract]}" "$package" > claims.log 2>&1 &
as Insurer peer lifecycle chaincode install claims.tgz

definition=(-n claims -v 1 --sequence 1 --signature-policy "OR('InsurerMSP.peer')" --collections-config collections.json)
for org in Insurer Nord See Berg; do
  as $org ordered lifecycle chaincode approveformyorg "${definition[@]}" --package-id "$package"
done
retry as Insurer commit "${definition[@]}"

retry claim offer first
claim file first
claim guard first
claim file first
claim offer first  # This reads the first offer, which has expired.
