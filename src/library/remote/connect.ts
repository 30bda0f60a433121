/** Connects to a server or cluster. A failed attempt leaves no socket or timer behind. */

import type { ConnectOptions, Database } from '../../api/api.ts'
import { createPolicy } from '../handle-policy.ts'
import { createDatabase } from '../handles.ts'
import { type RemoteSettings, resolveSettings } from './connect-options.ts'
import { RemoteTransport } from './remote-transport.ts'

/** `world` replaces the system's clock, randomness and network and the retry policy, or observes the failover events. */
export async function connectDatabase(
  url: string,
  options: ConnectOptions,
  world?: Partial<Pick<RemoteSettings, 'env' | 'openSocket' | 'emit' | 'policy'>>,
): Promise<Database> {
  const settings = resolveSettings(url, options)
  const policy = createPolicy(options)
  const transport = new RemoteTransport({ ...settings, ...world })
  try {
    await transport.start()
    return createDatabase(transport, { redis: null, milvus: null, http: null }, policy)
  } catch (error) {
    await transport.close()
    throw error
  }
}
