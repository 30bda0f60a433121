/**
 * Keeps the process of a removed node alive under a supervisor that restarts it after every exit, such as Kubernetes. The
 * node has stopped and released its data directory, and answers only health probes.
 */
import type { HttpHandler } from '../../env/http.ts'
import type { Logger } from '../../env/logger.ts'
import { listenHttp } from '../../env-node/http-server.ts'
import type { ResolvedOptions } from '../../runtime/options/resolved-options.ts'

const answer: HttpHandler = async ({ path }) => ({
  status: path === '/livez' ? 200 : 503,
  headers: { 'content-type': 'text/plain; charset=utf-8' },
  body: path === '/livez' ? 'ok\n' : 'the node was removed from its cluster\n',
})

export async function idleUntil(
  stopRequested: Promise<unknown>,
  { values }: ResolvedOptions,
  logger: Logger,
): Promise<void> {
  const ports = [values['http-port'], values['livez-port']].filter((port) => port !== null)
  const listeners = await Promise.all(
    ports.map((port) => listenHttp({ host: values.host, port }, answer, logger)),
  )
  logger.warning('the node was removed from its cluster; idling until it is stopped')
  await stopRequested
  await Promise.all(listeners.map((listener) => listener.close()))
}
