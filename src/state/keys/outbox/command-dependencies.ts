/** A group of commits keeps the call order only among the commands that take one route to their queue. */
import type { ByteString } from '../../../base/bytes.ts'
import { isJobCommand } from './outbox-command.ts'

type RoutedCommand = { readonly args: readonly ByteString[]; readonly route: number }

/**
 * Whether commands on different routes depend on their order: two jobs share a deduplication key or an order key, or another kind
 * of command names the queue of a job.
 */
export function hasCrossRouteDependency(commands: readonly RoutedCommand[]): boolean {
  const routesOfQueues = new Map<ByteString, Set<number>>()
  const routesOfKeys = new Map<string, number>()
  const others: RoutedCommand[] = []
  for (const { args, route } of commands) {
    const [name = '', queue = ''] = args
    if (!isJobCommand({ args: args.with(0, name.toLowerCase()) })) {
      others.push({ args, route })
      continue
    }
    routesOfQueues.set(queue, (routesOfQueues.get(queue) ?? new Set<number>()).add(route))
    for (let at = 3; at < args.length; at += 2) {
      const option = args[at]?.toLowerCase()
      if (option !== 'dedupe' && option !== 'order') continue
      const key = `${option} ${queue} ${args[at + 1]}`
      if ((routesOfKeys.get(key) ?? route) !== route) return true
      routesOfKeys.set(key, route)
    }
  }
  return others.some(({ args, route }) =>
    args.some((word) => [...(routesOfQueues.get(word) ?? [])].some((other) => other !== route)),
  )
}
