/**
 * Injects faults into a drill's node. Filling or stalling a real disk and setting the system clock need root, and would affect
 * the whole host. These wrappers produce the same errors, delays and times at the node's `env` interfaces instead.
 *
 * Disk faults affect the writes and syncs of files and engines. Reads continue, as they do from the page cache.
 */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Disk, DiskFault, type DiskFile } from '../env/disk.ts'
import { type Engine, EngineFault } from '../env/engine.ts'
import type { Address } from '../env/network.ts'
import type { Devices } from '../runtime/compose-world.ts'
import { reportUsage } from './node-usage.ts'

/** The faults of one node. Each message of the drill replaces all of them. */
export type InjectedFaults = {
  readonly disk: 'working' | 'full' | 'hung'
  /** Added to each sync. */
  readonly syncDelayMs: number
  /** Added to the wall clock. */
  readonly clockOffsetMs: number
  /** Maps a peer's port to the relay that the node dials instead. */
  readonly peerRelays: Readonly<Record<number, Address>>
  /** See node-usage.ts. Only the first message decides. */
  readonly reportsUsage: boolean
}

/** Waits for the parent's first message, and returns the function that wraps the node's devices. */
export async function receiveFaults(): Promise<(devices: Devices) => Devices> {
  assert(process.send !== undefined, 'this program must be started by a drill')
  // If the drill is killed, a node with a hung disk could not finish a graceful shutdown.
  process.once('disconnect', () => process.kill(process.pid, 'SIGKILL'))
  const [first] = (await once(process, 'message')) as [InjectedFaults]
  const injector = new FaultInjector(first)
  process.on('message', (faults: InjectedFaults) => injector.update(faults))
  return (devices) => injector.wrap(devices)
}

class FaultInjector {
  #faults: InjectedFaults
  /** The operations that wait for the hung disk, in call order. */
  readonly #blocked: (() => void)[] = []

  constructor(faults: InjectedFaults) {
    this.#faults = faults
  }

  update(faults: InjectedFaults): void {
    this.#faults = faults
    if (faults.disk !== 'hung') for (const resume of this.#blocked.splice(0)) resume()
  }

  wrap({ clock, disk, engines, peerNetwork, keepalive }: Devices): Devices {
    const route = (address: Address): Address => this.#faults.peerRelays[address.port] ?? address
    const network = this.#faults.reportsUsage ? reportUsage(peerNetwork) : peerNetwork
    return {
      clock: { ...clock, wallMs: () => clock.wallMs() + this.#faults.clockOffsetMs },
      disk: this.#wrapDisk(disk),
      engines: override(engines, { open: async (name) => this.#wrapEngine(name, await engines.open(name)) }),
      peerNetwork: override(peerNetwork, {
        listen: (...args) => network.listen(...args),
        connect: (address, options) => network.connect(route(address), options),
      }),
      keepalive: override(keepalive, {
        add: (target) => keepalive.add({ ...target, address: route(target.address) }),
      }),
    }
  }

  #wrapDisk(disk: Disk): Disk {
    return override(disk, {
      open: async (...args) => this.#wrapFile(await disk.open(...args)),
      syncDirectory: (path) => this.#finishSync(disk.syncDirectory(path)),
      freeSpace: async () => ({
        ...(await disk.freeSpace()),
        ...(this.#faults.disk === 'full' && { freeBytes: 0 }),
      }),
    })
  }

  #wrapFile(file: DiskFile): DiskFile {
    const ifSpace = (write: () => Promise<void>): Promise<void> =>
      this.#faults.disk === 'full' ? Promise.reject(new DiskFault('write', file.path, 'ENOSPC')) : write()
    return override(file, {
      write: (...args) => ifSpace(() => this.#finishWrite(file.write(...args))),
      writeAndSync: (...args) => ifSpace(() => this.#finishSync(file.writeAndSync(...args))),
      datasync: () => this.#finishSync(file.datasync()),
    })
  }

  #wrapEngine(name: string, engine: Engine): Engine {
    // After one failed write, an engine must reject all writes until it is reopened.
    let fault: EngineFault | null = null
    const ifSpace = (write: () => Promise<void>): Promise<void> => {
      if (this.#faults.disk === 'full')
        fault ??= new EngineFault('io', name, 'No space left on device', { errno: 'ENOSPC' })
      return fault === null ? write() : Promise.reject(fault)
    }
    return override(engine, {
      write: (operations) => ifSpace(() => this.#finishWrite(engine.write(operations))),
      persist: () => ifSpace(() => this.#finishSync(engine.persist())),
    })
  }

  /** Delays the completion and not the start, because the interfaces promise that operations take effect in call order. */
  async #finishWrite(write: Promise<void>): Promise<void> {
    await write
    if (this.#faults.disk === 'hung') await new Promise<void>((resume) => this.#blocked.push(resume))
  }

  async #finishSync(sync: Promise<void>): Promise<void> {
    await this.#finishWrite(sync)
    if (this.#faults.syncDelayMs > 0) await sleep(this.#faults.syncDelayMs)
  }
}

/** Returns `target` with some methods replaced. The others stay bound to it, because they use its private fields. */
function override<Target extends object>(target: Target, methods: Partial<NoInfer<Target>>): Target {
  return new Proxy(target, {
    get: (_, name) => {
      const member: unknown = Reflect.get(Object.hasOwn(methods, name) ? methods : target, name)
      return typeof member === 'function' ? (member.bind(target) as unknown) : member
    },
  })
}
