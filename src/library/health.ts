/** `db.health()`. It rejects only for invalid options; any failure of the check is a problem in its result. */
import type { Health } from '../api/api.ts'
import { checkOptions } from '../api/arguments.ts'
import { HoldfastError } from '../api/holdfast-error.ts'
import { abortable } from './abortable.ts'
import { checkDuration } from './queues/queue-calls.ts'
import type { Transport } from './transport.ts'

const TIMEOUT_MS = 2_000
const TIMER_MS_MAX = 2 ** 31 - 1

export async function readHealth(
  transport: Transport,
  options: { readonly timeoutMs?: number },
): Promise<Health> {
  checkOptions('health()', options, ['timeoutMs'])
  const timeoutMs = checkDuration('timeoutMs', options.timeoutMs ?? TIMEOUT_MS, 1, TIMER_MS_MAX)
  const timeout = new AbortController()
  const timer = transport.env.clock.setTimer(timeoutMs, () =>
    timeout.abort(
      new HoldfastError({
        code: 'deadlineExceeded',
        message: `no node could read all data within ${timeoutMs} ms`,
      }),
    ),
  )
  try {
    const problems = await abortable(transport, timeout).call('health')
    return { ok: problems.length === 0, problems }
  } catch (error) {
    if (!(error instanceof HoldfastError)) throw error
    return { ok: false, problems: [{ code: error.code, message: error.message }] }
  } finally {
    timer.cancel()
  }
}
