/** pymilvus against a node with client TLS. setup.sh installs it. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { PASSWORD, startExpiredNode, startTlsNode } from '../../integration/tls-node.ts'
import { CA_FILE, certificatePath, WRONG_CA_FILE } from '../../support/certificates/client-tls.ts'

const pathOf = (name: string): string => fileURLToPath(new URL(name, import.meta.url))

test('pymilvus connects with TLS and mutual TLS, but not with a wrong CA, an expired certificate or no certificate', async (t) => {
  const nodes = await Promise.all([
    startTlsNode(t),
    startTlsNode(t, ['--client-ca-file', CA_FILE]),
    startExpiredNode(t),
  ])
  const [oneWay, mutual, expired] = nodes.map(({ milvus }) => ({
    uri: `https://127.0.0.1:${milvus}`,
    token: `root:${PASSWORD}`,
    timeout: 60,
  }))
  const identity = {
    client_pem_path: certificatePath('client.crt'),
    client_key_path: certificatePath('client.key'),
  }
  // pymilvus retries a failed handshake until its timeout. The failing attempts run first, because pymilvus reuses an open
  // connection to the same URI.
  const attempts = [
    { ...oneWay, server_pem_path: WRONG_CA_FILE, timeout: 3 },
    { ...oneWay, server_pem_path: CA_FILE },
    { ...mutual, server_pem_path: CA_FILE, timeout: 1 },
    { ...mutual, ca_pem_path: CA_FILE, ...identity },
    { ...expired, server_pem_path: CA_FILE, timeout: 3 },
  ]
  const { stdout, stderr } = await promisify(execFile)(
    pathOf('../../../.programs/python-clients/bin/python'),
    [pathOf('pymilvus_tls.py'), JSON.stringify(attempts)],
    { env: { ...process.env, GRPC_VERBOSITY: 'INFO' } },
  )
  assert.match(stdout, /^(refused: .*\nfound 7\n){2}refused: .*\n$/)
  // gRPC logs the same text for the wrong CA and for the expired certificate, which come before and after the missing one.
  assert.match(stderr, /CERTIFICATE_VERIFY_FAILED.*CERTIFICATE_REQUIRED.*CERTIFICATE_VERIFY_FAILED/s)
})
