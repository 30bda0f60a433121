/** A stand-in for the metadata server of a Google Cloud instance, so that no test asks a real one for a token. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'

export const INSTANCE_TOKEN = 'token-of-the-instance'

/** Makes the stand-in this process's only source of Google credentials. It does not keep the process alive. */
export async function useMetadataStandIn(): Promise<void> {
  const server = createServer((_request, response) => {
    response.writeHead(200, { 'metadata-flavor': 'Google', connection: 'close' })
    response.end(JSON.stringify({ access_token: INSTANCE_TOKEN, expires_in: 3_600, token_type: 'Bearer' }))
  }).listen(0, '127.0.0.1')
  await once(server.unref(), 'listening')
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`
  delete process.env['GOOGLE_APPLICATION_CREDENTIALS']
  Object.assign(process.env, {
    GCE_METADATA_HOST: address,
    GCE_METADATA_IP: address,
    METADATA_SERVER_DETECTION: 'assume-present',
    CLOUDSDK_CONFIG: join(import.meta.dirname, 'absent'),
  })
}
