/** READONLY and READWRITE: allow or forbid stale reads on this connection. */
import { OK } from '../../kv/reply.ts'
import { describeCommand, type RedisCommandSpec } from '../redis-command-spec.ts'

export const READONLY = makeSwitch(
  'readonly',
  true,
  'Allows stale reads from the local replica, including during a partition.',
)
export const READWRITE = makeSwitch('readwrite', false, 'Restores linearizable reads after READONLY.')

function makeSwitch(name: string, takesOldReads: boolean, summary: string): RedisCommandSpec {
  return {
    info: describeCommand({
      name,
      arity: 1,
      flags: ['loading', 'stale', 'fast'],
      summary,
      since: '3.0.0',
      group: 'cluster',
    }),
    run: (session) => {
      session.takesOldReads = takesOldReads
      return OK
    },
  }
}
