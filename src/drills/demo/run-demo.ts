/**
 * A cluster of real processes on this host, for trying out what happens when one is killed. The demo has no
 * state of its own: existing nodes keep their identity, data and ports.
 *
 * A node that dies is reported, and is restarted only with `--restart`: the point is to watch the others
 * continue without it.
 */
import assert from 'node:assert/strict'
import { storageError } from '../../base/errors/errors.ts'
import { openSession } from '../../cli-support/cli-session.ts'
import { renderColumns } from '../../cli-support/columns.ts'
import {
  type CommandContext,
  EXIT_FAILED,
  EXIT_INTERRUPTED,
  EXIT_OK,
} from '../../cli-support/command-context.ts'
import { findNode } from '../../cli-support/find-node.ts'
import { reportError } from '../../cli-support/report-error.ts'
import { type StopSignals, watchStopSignals } from '../../cli-support/stop-signals.ts'
import { quoteForShell } from '../../cli-support/target/settings.ts'
import type { Endpoints } from '../../runtime/endpoints-file.ts'
import { makeDirectory } from '../../runtime/make-directory.ts'
import { showAddress } from '../../runtime/options/value-kinds.ts'
import { type ChildNode, describeExit, startChild } from './child-node.ts'
import {
  DEFAULT_PORTS,
  type DemoNode,
  findLeftOut,
  planDemo,
  rememberPorts,
  startFlags,
} from './demo-plan.ts'
import { loadSampleData } from './sample-data.ts'

export type DemoOptions = {
  readonly nodes: number
  readonly directory: string
  readonly restarts: boolean
  readonly hasSampleData: boolean
  readonly hasRandomPorts: boolean
}

/** Longer than a node's own shutdown timeout. After it, the node is killed. */
const STOP_TIMEOUT_MS = 10_000
const RESTART_DELAY_MS = 1_000
/** The maximum number of consecutive restarts of a node that does not start serving in between. */
const RESTARTS_MAX = 10

export async function runDemo(options: DemoOptions, context: CommandContext): Promise<number> {
  assert(options.nodes >= 1)
  const demo = new Demo(options, context)
  const signals = watchStopSignals(process, () => demo.abandon(), null)
  try {
    return await demo.run(signals)
  } catch (thrown) {
    reportError(context, 'cannot run the demo', thrown)
    return EXIT_FAILED
  } finally {
    await demo.stopAll()
    signals.dispose()
  }
}

class Demo {
  readonly #options: DemoOptions
  readonly #context: CommandContext
  readonly #children = new Map<string, ChildNode>()
  readonly #allGone = Promise.withResolvers<void>()
  #isStopping = false

  constructor(options: DemoOptions, context: CommandContext) {
    this.#options = options
    this.#context = context
  }

  async run(signals: StopSignals): Promise<number> {
    const { directory, nodes: count } = this.#options
    await makeDirectory(directory)
    const nodes = await planDemo(directory, count)
    const leftOut = await findLeftOut(directory, count)
    if (leftOut.length > 0)
      this.#print(`warning: ${leftOut.join(', ')} from an earlier demo in ${directory} will not be started`)
    const serving = this.#startAll(nodes).then(async (all) => {
      if (this.#options.hasSampleData) await this.#loadSamples(nodes[0] as DemoNode)
      return all
    })
    const first = await Promise.race([serving, signals.requested])
    if (typeof first === 'string') {
      // Nodes that are stopping will never serve, so this rejection is expected.
      serving.catch(() => undefined)
      return EXIT_OK
    }
    this.#context.write(this.#renderTable(first))
    const ended = await Promise.race([signals.requested, this.#allGone.promise.then(() => null)])
    if (ended === null) this.#print('all nodes have exited')
    return ended === null ? EXIT_FAILED : EXIT_OK
  }

  /** Existing nodes start in parallel, because none can serve without a majority. */
  async #startAll(nodes: readonly DemoNode[]): Promise<readonly Endpoints[]> {
    const [first, ...others] = nodes
    assert(first !== undefined)
    if (first.ports !== null) {
      const { peer } = first.ports
      return Promise.all([this.#start(first, null), ...others.map((node) => this.#start(node, peer))])
    }
    const created = await this.#start(first, null)
    const joined = others.map((node) => this.#start(node, created.peer.port))
    return [created, ...(await Promise.all(joined))]
  }

  /** The cluster is useful without the samples, so a failure is only reported. */
  async #loadSamples({ directory }: DemoNode): Promise<void> {
    this.#print('loading the sample data')
    // Ignore HOLDFAST_CONFIG, which the nodes do not inherit, and HOLDFAST_USER, because the samples are loaded as the default
    // user.
    const { HOLDFAST_CONFIG: _config, HOLDFAST_USER: _user, ...environment } = this.#context.environment
    try {
      const session = await openSession(await findNode({ dataDir: directory }, { environment }), {})
      await loadSampleData(session.call).finally(() => session.close())
    } catch (thrown) {
      if (!this.#isStopping) this.#print(`cannot load the sample data: ${(thrown as Error).message}`)
    }
  }

  async #start(node: DemoNode, joinPort: number | null): Promise<Endpoints> {
    const usesDefaults = joinPort === null && !this.#options.hasRandomPorts
    const flags = await startFlags(node, joinPort, usesDefaults ? DEFAULT_PORTS : null)
    // Do not start a node after shutdown has begun, because it would never be stopped.
    if (this.#isStopping) throw storageError('cancelled', { message: 'the demo is stopping' })
    const child = this.#launch(node, flags)
    const endpoints = await child.serving
    const remembered = await rememberPorts(node, endpoints)
    void child.exited.then((exit) => this.#onExit(remembered, joinPort, describeExit(exit)))
    return endpoints
  }

  #launch({ id, directory }: DemoNode, flags: readonly string[]): ChildNode {
    const onLine = (line: string): void => this.#context.writeError(`${id} | ${line}\n`)
    const child = startChild({ id, directory, flags, onLine })
    this.#children.set(id, child)
    return child
  }

  #onExit(node: DemoNode, joinPort: number | null, how: string): void {
    this.#children.delete(node.id)
    if (this.#isStopping) return
    if (this.#options.restarts) {
      this.#print(`node ${node.id} ${how}; restarting`)
      void this.#restart(node, joinPort)
      return
    }
    this.#print(`node ${node.id} ${how}; not restarting it (see --restart)`)
    if (this.#children.size === 0) this.#allGone.resolve()
  }

  async #restart(node: DemoNode, joinPort: number | null): Promise<void> {
    for (let attempt = 1; attempt <= RESTARTS_MAX; attempt++) {
      await new Promise((resolve) => setTimeout(resolve, RESTART_DELAY_MS))
      if (this.#isStopping) return
      try {
        await this.#start(node, joinPort)
        this.#print(`node ${node.id} restarted`)
        return
      } catch (thrown) {
        if (this.#isStopping) return
        reportError(this.#context, `restart ${attempt} of ${RESTARTS_MAX}`, thrown)
        await this.#endChild(node.id)
      }
    }
    this.#print(`node ${node.id} could not be restarted`)
    if (this.#children.size === 0) this.#allGone.resolve()
  }

  async stopAll(): Promise<void> {
    this.#isStopping = true
    if (this.#children.size > 0) this.#print('stopping')
    await Promise.all([...this.#children.keys()].map((id) => this.#endChild(id)))
  }

  async #endChild(id: string): Promise<void> {
    const child = this.#children.get(id)
    if (child === undefined) return
    child.stop('SIGTERM')
    const timer = setTimeout(() => {
      this.#print(`node ${id} did not stop within ${STOP_TIMEOUT_MS / 1_000} s; sending SIGKILL`)
      child.stop('SIGKILL')
    }, STOP_TIMEOUT_MS)
    await child.exited
    clearTimeout(timer)
    this.#children.delete(id)
  }

  /** On a second signal, kills the nodes and exits without waiting. */
  abandon(): never {
    for (const child of this.#children.values()) child.stop('SIGKILL')
    return this.#context.exit(EXIT_INTERRUPTED)
  }

  #renderTable(all: readonly Endpoints[]): string {
    const urls = all.map(({ http, tls }) => `${tls === undefined ? 'http' : 'https'}://${showAddress(http)}`)
    const rows = all.map(({ nodeId, pid, redis, milvus, peer }, at) => [
      nodeId,
      showAddress(redis),
      milvus === null ? '-' : showAddress(milvus),
      urls[at] as string,
      showAddress(peer),
      pid,
    ])
    const seeds = all.map(({ redis }) => redis.port)
    const target = `--data-dir ${quoteForShell(this.#options.directory)}`
    const samples = this.#options.hasSampleData
      ? `Search: holdfast tables search products --text "warm jacket" ${target}\n`
      : 'Data:   start the demo with --sample-data for keys and rows to explore\n'
    return (
      `\n${renderColumns(['NODE', 'REDIS', 'MILVUS', 'HTTP', 'PEERS', 'PID'], rows)}\n` +
      `URL:    holdfast://${seeds.map((port) => `127.0.0.1:${port}`).join()}\n` +
      `Try:    redis-cli -p ${seeds[0]} set greeting hello\n` +
      `Browse: ${urls[0]}/data/\n${samples}` +
      `Watch:  holdfast status --watch ${target}\n` +
      `Break:  kill -9 ${all[0]?.pid}\n` +
      'Stop:   Ctrl-C\n\n'
    )
  }

  #print(text: string): void {
    this.#context.writeError(`demo | ${text}\n`)
  }
}
