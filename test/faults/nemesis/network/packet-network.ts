/**
 * A network namespace for each node, connected by a user-space switch (packet-switch.c) that drops, delays, reorders
 * and duplicates packets on request. Its partitions look real to the kernel: packets vanish, without a reset or an
 * error. Index 0 is this process's namespace, where the clients run.
 *
 * Use it only from private namespaces (private-namespaces.ts), so that the setup disappears with their last process.
 */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, openSync, readSync, writeFileSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { compileC } from '../compile-c.ts'

const SOURCE = fileURLToPath(new URL('packet-switch.c', import.meta.url))
/** Must match packet-switch.c. */
const PORTS_MAX = 8
const LINK_BYTES = 24
const CONTROL_BYTES = PORTS_MAX * PORTS_MAX * LINK_BYTES
/** From the range reserved for network testing, so no real host has such an address. */
const ADDRESS_PREFIX = '198.18.0.'
const MTU_BYTES = 16_000
const PPM = 1_000_000

const run = promisify(execFile)

export type LinkConditions = {
  /** Probabilities per packet. */
  readonly drop?: number
  readonly duplicate?: number
  readonly delayMs?: number
  /** Packets are reordered within this window. */
  readonly jitterMs?: number
}

export class PacketNetwork {
  readonly hosts: readonly string[]
  readonly #namespaces: readonly string[]
  readonly #control: number
  readonly #process: ChildProcess

  constructor(
    hosts: readonly string[],
    namespaces: readonly string[],
    control: number,
    process: ChildProcess,
  ) {
    this.hosts = hosts
    this.#namespaces = namespaces
    this.#control = control
    this.#process = process
  }

  /** The command prefix that runs a program in a node's namespace. */
  launcher(place: number): readonly [string, ...string[]] {
    return ['nsenter', `--net=${this.#namespaces[place] ?? assert.fail()}`, '--']
  }

  /** Configures one direction of a link. Omitted conditions are those of a healthy network. */
  setLink(from: number, to: number, conditions: LinkConditions): void {
    assert(from < this.hosts.length && to < this.hosts.length && from !== to)
    const { drop = 0, duplicate = 0, delayMs = 0, jitterMs = 0 } = conditions
    const words = Uint32Array.of(drop * PPM, duplicate * PPM, delayMs * 1_000, jitterMs * 1_000)
    writeSync(this.#control, Buffer.from(words.buffer), 0, words.byteLength, linkOffset(from, to))
  }

  heal(): void {
    for (const [from] of this.hosts.entries())
      for (const [to] of this.hosts.entries()) if (from !== to) this.setLink(from, to, {})
  }

  /** Packet counts of all links since the start. */
  counts(): { readonly carried: number; readonly dropped: number } {
    const bytes = Buffer.alloc(CONTROL_BYTES)
    assert.equal(readSync(this.#control, bytes, 0, CONTROL_BYTES, 0), CONTROL_BYTES)
    let carried = 0
    let dropped = 0
    for (let at = 0; at < CONTROL_BYTES; at += LINK_BYTES) {
      carried += bytes.readUInt32LE(at + 16)
      dropped += bytes.readUInt32LE(at + 20)
    }
    return { carried, dropped }
  }

  /** Resets every TCP connection between two namespaces. */
  async reset(place: number, other: number): Promise<void> {
    const host = this.hosts[other] ?? assert.fail()
    const [program, ...before] = this.launcher(place)
    await run(program, [...before, 'ss', '--kill', '--tcp', 'dst', host])
  }

  async stop(): Promise<void> {
    const ended = once(this.#process, 'close')
    this.#process.stdin?.end()
    await ended
    closeSync(this.#control)
    for (const namespace of this.#namespaces.slice(1)) await run('umount', [namespace])
  }
}

export async function startPacketNetwork(
  directory: string,
  nodes: number,
  seed: number,
): Promise<PacketNetwork> {
  assert(nodes < PORTS_MAX)
  const program = await compileC(SOURCE, 'program')
  const hosts = Array.from({ length: nodes + 1 }, (_value, at) => `${ADDRESS_PREFIX}${at + 1}`)
  const namespaces = [`/proc/${process.pid}/ns/net`]
  for (let node = 1; node <= nodes; node++) {
    const file = join(directory, `network-${node}`)
    writeFileSync(file, '')
    await run('unshare', [`--net=${file}`, 'true'])
    namespaces.push(file)
  }
  const path = join(directory, 'network-control')
  writeFileSync(path, Buffer.alloc(CONTROL_BYTES))
  const places = hosts.map((host, at) => `${host}=${namespaces[at]}`)
  const child = spawn(program, [path, String(seed), ...places], { stdio: ['pipe', 'pipe', 'inherit'] })
  const outcome = await Promise.race([once(child.stdout, 'data'), once(child, 'close')])
  assert(outcome[0] instanceof Buffer, 'the packet switch did not start')
  const network = new PacketNetwork(hosts, namespaces, openSync(path, 'r+'), child)
  for (const [place, host] of hosts.entries()) {
    const ip = async (...words: readonly string[]): Promise<void> => {
      const [program, ...before] = network.launcher(place)
      await run(program, [...before, 'ip', ...words])
    }
    await ip('link', 'set', 'lo', 'up')
    await ip('address', 'add', `${host}/24`, 'dev', 'hf0')
    await ip('link', 'set', 'hf0', 'mtu', String(MTU_BYTES), 'up')
  }
  return network
}

function linkOffset(from: number, to: number): number {
  return (from * PORTS_MAX + to) * LINK_BYTES
}
