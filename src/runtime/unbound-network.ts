/** The network of an embedded node for a protocol that the application did not enable: it opens no socket. */
import assert from 'node:assert/strict'
import { type Address, type Listener, type Network, UNBOUND_PORT } from '../env/network.ts'

export function unboundListener({ host }: Address): Listener {
  return { address: { host, port: UNBOUND_PORT }, close: async () => {} }
}

export const UNBOUND_NETWORK: Network = {
  listen: async (address) => unboundListener(address),
  connect: () => assert.fail('a standalone node has no peers'),
}
