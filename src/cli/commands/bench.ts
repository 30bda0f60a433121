/** `holdfast bench`: measures the throughput and latency of a Redis-compatible server. */

import type { Command } from 'commander'
import type { NodeTarget } from '../../cli-support/ask-node.ts'
import { type CommandContext, EXIT_FAILED, EXIT_OK } from '../../cli-support/command-context.ts'
import { type NodeFlags, withNodeFlags } from '../../cli-support/node-flags.ts'
import type { Address } from '../../env/network.ts'
import { configurationError } from '../../runtime/options/option-problem.ts'

export type BenchFlags = NodeFlags & {
  readonly host: string
  readonly port: string
  readonly clients: string
  readonly pipeline: string
  readonly requests: string
  readonly tests: string
  readonly keys: string
  readonly valueBytes: string
}

export function addBenchCommand(
  program: Command,
  context: CommandContext,
  finish: (code: number) => void,
): void {
  withNodeFlags(program.command('bench'))
    .summary('benchmark a Redis-compatible server')
    .description(
      'Runs each test in turn and prints throughput and latency. Each client waits for the replies to one batch before ' +
        'it sends the next. Keys have the prefix bench: and are not deleted; the get test populates its keys first. ' +
        'Because it writes data, only flags select the server, never the environment.',
    )
    .option('--host <HOST>', 'server host', '127.0.0.1')
    .option('--port <PORT>', 'server port', '6379')
    .option('--clients <N>', 'number of connections', '50')
    .option('--pipeline <N>', 'requests per batch', '1')
    .option('--requests <N>', 'requests per test', '100000')
    .option('--tests <LIST>', 'tests to run: any of ping, set, get, incr, hset', 'set,get,incr,hset')
    .option('--keys <N>', 'number of distinct keys, chosen at random', '100000')
    .option('--value-bytes <N>', 'value size in bytes', '128')
    .action(async (flags: BenchFlags) => finish(await bench(flags, context)))
}

async function findServer(
  flags: NodeFlags,
  { host, port }: Address,
  context: CommandContext,
): Promise<NodeTarget> {
  const { askNode } = await import('../../cli-support/ask-node.ts')
  const { findNode } = await import('../../cli-support/find-node.ts')
  const { findLogin } = await import('../../cli-support/target/settings.ts')
  const { findTls } = await import('../../cli-support/target/node-tls.ts')
  const isNamed = (flags.address ?? flags.redis ?? flags.http ?? flags.config ?? flags.dataDir) !== undefined
  const target = isNamed
    ? await findNode(flags, context)
    : {
        address: { host, port },
        ...(await findLogin(flags, context)),
        tls: await findTls(flags, context),
      }
  if (target.password !== null || target.tls !== undefined) await askNode(target, ['PING'])
  return target
}

export async function bench(flags: BenchFlags, context: CommandContext): Promise<number> {
  const { readBenchPlan } = await import('../../drills/bench/bench-plan.ts')
  const { reportError } = await import('../../cli-support/report-error.ts')
  const { plan, problems } = readBenchPlan(flags)
  if (plan === null) {
    reportError(context, 'cannot run the benchmark', configurationError(problems))
    return EXIT_FAILED
  }
  const { runBench } = await import('../../drills/bench/run-bench.ts')
  let server: Address = plan
  try {
    const { address, ...login } = await findServer(flags, plan, context)
    server = address
    return (await runBench({ ...plan, ...address, ...login }, context)) ? EXIT_OK : EXIT_FAILED
  } catch (thrown) {
    reportError(context, `cannot benchmark ${server.host}:${server.port}`, thrown)
    return EXIT_FAILED
  }
}
