/** A cluster of real processes that grows and shrinks, and whose nodes may be killed at any moment. */
import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { takeFreePorts } from '../../../../src/drills/demo/free-ports.ts'
import { type Endpoint, NodeProcess } from '../node-process.ts'
import { connectResp, ReplyError } from '../resp-connection.ts'

/** The reply of HOLDFAST.PLACEMENT. */
export type Placement = {
  readonly configuration: number
  readonly nodes: readonly { readonly nodeId: string }[]
  readonly groups: readonly {
    readonly group: number
    readonly slots: readonly (readonly [number, number])[]
  }[]
  readonly changes: readonly string[]
  readonly moves: readonly unknown[]
}

const CALL_MS_MAX = 3_000
const POLL_MS = 50
/** A change that takes longer is considered hung. */
const CHANGE_MS_MAX = 180_000

export class ScalingCluster {
  readonly #directory: string
  /** Members, oldest first. */
  #nodes: readonly NodeProcess[] = []
  /** Nodes whose exit is expected, because they are being removed or were killed. */
  readonly #expectedExits = new Set<NodeProcess>()
  readonly #leaving = new Set<NodeProcess>()
  #lastNumber = 0
  /** Nodes that exited unexpectedly or failed to restart. */
  readonly findings: string[] = []

  constructor(directory: string) {
    this.#directory = directory
  }

  get nodes(): readonly NodeProcess[] {
    return this.#nodes
  }

  get endpoints(): readonly Endpoint[] {
    return this.#nodes.map((node) => node.redis)
  }

  async bootstrap(groups: number): Promise<void> {
    await this.#add([`--groups=${groups}`])
  }

  /** Resolves when the new node serves. It receives its replicas later. */
  async join(): Promise<void> {
    const member = this.#nodes.find((node) => node.isRunning) ?? assert.fail('no node is running')
    await this.#add([`--join=${member.peer.host}:${member.peer.port}`])
  }

  async #add(flags: readonly string[]): Promise<void> {
    this.#lastNumber += 1
    const id = `n${this.#lastNumber}`
    const [redis, http, peer] = await takeFreePorts(3)
    const ports = [`--redis-port=${redis}`, `--http-port=${http}`, `--peer-port=${peer}`, '--milvus-port=0']
    const node = new NodeProcess({
      id,
      directory: join(this.#directory, id),
      flags: [...ports, ...flags],
      environment: {},
    })
    await node.start()
    this.#nodes = [...this.#nodes, node]
    this.#watch(node)
  }

  #watch(node: NodeProcess): void {
    void node.exited.then((exit) => {
      if (!this.#expectedExits.has(node))
        this.findings.push(`${node.id} exited unexpectedly: ${JSON.stringify(exit)}\n${node.log}`)
    })
  }

  /** Sends SIGKILL, without power loss, and restarts the node after a delay unless it has been removed. */
  async killAndStart(node: NodeProcess, afterMs: number): Promise<void> {
    this.#expectedExits.add(node)
    await node.kill()
    await sleep(afterMs)
    if (!this.#nodes.includes(node)) return
    if (!this.#leaving.has(node)) this.#expectedExits.delete(node)
    const starting = node.start()
    this.#watch(node)
    await starting.catch((error: unknown) => {
      if (!this.#leaving.has(node)) this.findings.push(`${node.id} did not restart: ${String(error)}`)
    })
  }

  /** Tries the nodes in turn until one answers. Throws on an `ERR` reply. */
  async ask(...words: readonly (string | number)[]): Promise<Placement> {
    const endMs = performance.now() + CHANGE_MS_MAX
    while (performance.now() < endMs) {
      for (const node of this.#nodes.filter(({ isRunning }) => isRunning)) {
        const answer = await askNode(node.redis, ['HOLDFAST.PLACEMENT', ...words.map(String)])
        if (answer !== null) return JSON.parse(answer) as Placement
      }
      await sleep(POLL_MS)
    }
    throw new Error(`no node answered ${words.join(' ')} within ${CHANGE_MS_MAX} ms\n${this.logs()}`)
  }

  /** Waits until no placement change or slot move is pending. */
  async untilSettled(): Promise<Placement> {
    const endMs = performance.now() + CHANGE_MS_MAX
    for (;;) {
      const placement = await this.ask('SHOW')
      if (placement.changes.length === 0 && placement.moves.length === 0) return placement
      if (performance.now() > endMs) {
        const left = `${placement.changes.join('; ')}, ${placement.moves.length} moves`
        throw new Error(`the placement did not settle within ${CHANGE_MS_MAX} ms: ${left}\n${this.logs()}`)
      }
      await sleep(POLL_MS)
    }
  }

  /** Waits until the cluster has removed the node and its process has exited. */
  async remove(node: NodeProcess): Promise<void> {
    this.#leaving.add(node)
    this.#expectedExits.add(node)
    await this.ask('REMOVENODE', node.id)
    await this.untilSettled()
    this.#nodes = this.#nodes.filter((one) => one !== node)
    const isGone = await Promise.race([node.exited.then(() => true), sleep(CHANGE_MS_MAX, false)])
    if (!isGone) throw new Error(`${node.id} was removed but is still running\n${node.log}`)
    await rm(node.directory, { recursive: true, force: true })
  }

  logs(): string {
    return this.#nodes.map((node) => node.log).join('')
  }

  async destroy(): Promise<void> {
    for (const node of this.#nodes) this.#expectedExits.add(node)
    await Promise.all(this.#nodes.filter(({ isRunning }) => isRunning).map((node) => node.kill()))
    await rm(this.#directory, { recursive: true, force: true })
  }
}

/** Returns null if there is no reply, or if the reply is an error that a retry on another node may avoid. */
async function askNode(endpoint: Endpoint, words: readonly string[]): Promise<string | null> {
  const connection = await connectResp(endpoint).catch(() => null)
  if (connection === null) return null
  const timer = setTimeout(() => connection.close(), CALL_MS_MAX)
  try {
    return String(await connection.call(...words))
  } catch (error) {
    if (error instanceof ReplyError && error.message.startsWith('ERR ')) throw error
    return null
  } finally {
    clearTimeout(timer)
    connection.close()
  }
}
