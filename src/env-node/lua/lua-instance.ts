/**
 * One instance of the WebAssembly build of Lua 5.1 from `lua-redis-wasm`, driven through its binary interface.
 *
 * The package's JavaScript wrapper is not used: it hashes and compiles a script on every call, loads
 * asynchronously, and gives the module a file system. Here the module gets no system calls at all.
 *
 * A suspendable instance uses JavaScript Promise Integration (JSPI): it runs on a stack of its own, and pauses while
 * `command` or `charge` waits. Its methods return promises.
 *
 * Failure model: any exception from `evaluate` leaves the instance unusable.
 */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import type { ByteString } from '../../base/bytes.ts'
import { jspi } from './jspi.ts'
import { readArguments, readWire, type WireValue, wireBytes, writeArguments, writeWire } from './lua-wire.ts'
import { andThen, type MaybePromise } from './maybe-promise.ts'
import { FUEL_PER_TICK, meterWasm, TICK } from './meter-wasm.ts'

const PAGE_BYTES = 64 * 1024
const MEMORY_BYTES_MAX = 256 * 1024 * 1024
/** The copies of a value this large make much of the initial memory resident, which counts as growth. */
const LARGE_VALUE_BYTES = 4 * 1024 * 1024
/**
 * The size of the C stack that replaces the build's 64 KiB stack, which would overflow into its static data. V8's stack
 * limit is reached before this one.
 */
const STACK_BYTES = 8 * 1024 * 1024
/**
 * In a suspendable instance each protected call gets a new V8 stack, so the C stack needs `STACK_BYTES` free at the start of
 * each such call.
 */
const SUSPENDABLE_STACK_BYTES = 2 * STACK_BYTES
const FUEL_UNLIMITED = 0x7fff_ffff
/** The build's instruction limit is set out of reach, because metering replaces it. */
const INSTRUCTIONS_MAX = 0xffff_ffff
/** The offset of the `readonly` flag in Lua's `Table` structure. */
const READONLY_OFFSET = 8
/**
 * The import that metering reuses as its tick function. The prelude hides `redis.setresp`, so the module has no other use
 * for it.
 */
const TICK_IMPORT = 'host_redis_setresp'
/** The fixed fuel cost of a SHA-1 call, which the host computes outside the metered code. Each byte costs one more unit. */
const SHA1_CALL_FUEL = 500
/** Unwinds to the innermost protected call. One object, because a new error would capture a stack trace. */
const LONG_JUMP = new Error('longjmp')

/** Only the host of a suspendable instance may return promises. */
export type InstanceHost = {
  /** The build's `redis.pcall`. */
  readonly command: (args: ByteString[]) => MaybePromise<WireValue>
  /** The build's `redis.call`, which the prelude uses for its own requests. */
  readonly control: (args: ByteString[]) => WireValue
  /** Reports fuel that was used. Throws to stop the computation. */
  readonly charge: (fuel: number) => MaybePromise<void>
}

type Exports = {
  readonly memory: WebAssembly.Memory
  readonly __indirect_function_table: WebAssembly.Table
  readonly fuel: { value: number }
  __wasm_call_ctors(): void
  set_compat(flags: number): void
  set_limits(instructions: number, replyBytes: number, argumentBytes: number): void
  init(this: void): number
  eval_with_args(
    this: void,
    result: number,
    code: number,
    codeBytes: number,
    args: number,
    bytes: number,
    keys: number,
  ): void
  alloc(bytes: number): number
  free_mem(address: number): void
  setThrew(threw: number, value: number): void
  emscripten_stack_get_current(): number
  _emscripten_stack_restore(address: number): void
}

let compiled: WebAssembly.Module | null = null

function luaModule(): WebAssembly.Module {
  if (compiled !== null) return compiled
  const bytes = readFileSync(new URL('redis_lua.wasm', import.meta.resolve('lua-redis-wasm')))
  const imports = WebAssembly.Module.imports(new WebAssembly.Module(bytes))
  assert(imports.every(({ kind }) => kind === 'function'))
  const tickFunction = imports.findIndex(({ name }) => name === TICK_IMPORT)
  const metered = meterWasm(bytes, { tickFunction, memoryPagesMax: MEMORY_BYTES_MAX / PAGE_BYTES })
  compiled = new WebAssembly.Module(metered)
  return compiled
}

type Import = (...values: number[]) => unknown
type Entry<Result> = (...values: number[]) => MaybePromise<Result>

export class LuaInstance {
  readonly #exports: Exports
  readonly #isSuspendable: boolean
  readonly #evaluate: Entry<void>
  readonly #callees: Entry<void>[] = []
  #result = 0
  #stackBottom = 0
  #heap: Buffer
  #hasGrown = false
  /** Fuel that the host has used on the module's behalf since the last tick. */
  #hostFuel = 0

  constructor(host: InstanceHost, isSuspendable: boolean) {
    const module = luaModule()
    const functions: Record<string, object> = this.#imports(host)
    for (const [name, waiting] of Object.entries(this.#waitingImports(host)))
      functions[name] = isSuspendable ? new jspi.Suspending(waiting) : waiting
    for (const { name } of WebAssembly.Module.imports(module))
      functions[name] ??= () => assert.fail(`the Lua interpreter called ${name}`)
    const instance = new WebAssembly.Instance(module, { env: functions, wasi_snapshot_preview1: functions })
    this.#exports = instance.exports as Exports
    this.#isSuspendable = isSuspendable
    this.#evaluate = this.#entry(this.#exports.eval_with_args)
    this.#heap = Buffer.from(this.#exports.memory.buffer)
  }

  /** Call once, before `evaluate`. */
  start(): MaybePromise<void> {
    const exports = this.#exports
    const stackBytes = this.#isSuspendable ? SUSPENDABLE_STACK_BYTES : STACK_BYTES
    exports.fuel.value = FUEL_PER_TICK
    exports.__wasm_call_ctors()
    this.#stackBottom = this.#allocate(stackBytes)
    exports._emscripten_stack_restore((this.#stackBottom + stackBytes) & ~15)
    this.#result = this.#allocate(8)
    exports.set_compat(0)
    exports.set_limits(INSTRUCTIONS_MAX, 0, 0)
    return andThen(this.#entry(exports.init)(), (status) =>
      assert(status === 0, 'the Lua interpreter did not start'),
    )
  }

  /** WebAssembly memory never shrinks, so the owner replaces an instance that has grown. */
  get hasGrown(): boolean {
    return this.#hasGrown
  }

  evaluate(
    code: ByteString,
    keys: readonly ByteString[],
    args: readonly ByteString[],
  ): MaybePromise<WireValue> {
    const all = keys.length === 0 ? args : keys.concat(args)
    const bytes = all.reduce((sum, argument) => sum + 4 + argument.length, 4)
    const input = this.#allocate(code.length + bytes)
    this.#heap.write(code, input, 'latin1')
    writeArguments(this.#heap, input + code.length, all)
    const ended = this.#evaluate(this.#result, input, code.length, input + code.length, bytes, keys.length)
    return andThen(ended, () => {
      this.#exports.fuel.value = FUEL_PER_TICK
      this.#exports.free_mem(input)
      const output = this.#heap.readUInt32LE(this.#result)
      if (output === 0) throw new RangeError('not enough memory')
      const value = readWire(this.#heap, output)
      this.#exports.free_mem(output)
      return value
    })
  }

  /**
   * Sets a table's `readonly` flag directly in memory. The build locks its globals before it runs any code, and Lua has no
   * function to unlock them.
   */
  setReadonly(tableAddress: number, isReadonly: boolean): void {
    assert(this.#heap.readUInt32LE(tableAddress + READONLY_OFFSET) <= 1, 'unexpected layout of a Lua table')
    this.#heap.writeUInt32LE(Number(isReadonly), tableAddress + READONLY_OFFSET)
  }

  #entry<Result>(exported: (...values: number[]) => Result): Entry<Result> {
    return this.#isSuspendable ? jspi.promising(exported) : exported
  }

  #imports(host: InstanceHost): Record<string, Import> {
    return {
      host_redis_props: (result) => this.#setResult(result, 0, 0),
      host_redis_call: (result, at) => this.#answer(result, host.control(readArguments(this.#heap, at))),
      host_sha1hex: (result, at, bytes) => {
        const hash = createHash('sha1').update(this.#heap.subarray(at, at + bytes))
        const address = this.#allocate(40)
        this.#setResult(result, address, this.#heap.write(hash.digest('hex'), address, 'latin1'))
        this.#hostFuel += SHA1_CALL_FUEL + bytes
        if (this.#hostFuel >= FUEL_PER_TICK) this.#exports.fuel.value = 0
      },
      _emscripten_throw_longjmp: () => {
        throw LONG_JUMP
      },
      emscripten_resize_heap: (bytes) => this.#grow(bytes >>> 0),
    }
  }

  /** The imports in which a suspendable instance can pause. */
  #waitingImports(host: InstanceHost): Record<string, Import> {
    return {
      host_redis_pcall: (result, at) =>
        andThen(host.command(readArguments(this.#heap, at)), (reply) => this.#answer(result, reply)),
      [TICK_IMPORT]: (argument) => {
        assert(argument === TICK)
        const fuel = FUEL_PER_TICK + this.#hostFuel
        this.#hostFuel = 0
        return host.charge(fuel)
      },
      invoke_vii: (callee, first, second) => this.#callProtected(callee, first, second),
    }
  }

  /** Emscripten's `setjmp`. */
  #callProtected(callee: number, first: number, second: number): MaybePromise<void> {
    const exports = this.#exports
    const stack = exports.emscripten_stack_get_current()
    if (this.#isSuspendable && stack < this.#stackBottom + STACK_BYTES)
      throw new RangeError('C stack overflow')
    this.#callees[callee] ??= this.#entry(exports.__indirect_function_table.get(callee) as () => void)
    const unwind = (error: unknown): void => {
      if (error !== LONG_JUMP) throw error
      exports._emscripten_stack_restore(stack)
      exports.setThrew(1, 0)
    }
    try {
      const ended = this.#callees[callee](first, second)
      return ended instanceof Promise ? ended.catch(unwind) : undefined
    } catch (error) {
      return unwind(error)
    }
  }

  #grow(bytes: number): boolean {
    // Throw instead of failing the allocation: a script could catch the resulting Lua error, and its earlier writes would be
    // kept.
    if (bytes > MEMORY_BYTES_MAX) throw new RangeError('not enough memory')
    const target = Math.min(MEMORY_BYTES_MAX, Math.max(bytes, 2 * this.#heap.length))
    this.#exports.memory.grow(Math.ceil((target - this.#heap.length) / PAGE_BYTES))
    this.#heap = Buffer.from(this.#exports.memory.buffer)
    this.#hasGrown = true
    return true
  }

  #allocate(bytes: number): number {
    const { fuel } = this.#exports
    // Disable metering during the allocation. A tick would trap here, because JSPI cannot suspend a JavaScript frame.
    const left = this.#isSuspendable ? fuel.value : null
    if (left !== null) fuel.value = FUEL_UNLIMITED
    const address = bytes < MEMORY_BYTES_MAX ? this.#exports.alloc(bytes) : 0
    if (left !== null) fuel.value = left
    if (address === 0) throw new RangeError('not enough memory')
    return address
  }

  #answer(result: number, value: WireValue): void {
    const bytes = wireBytes(value)
    this.#hasGrown ||= bytes >= LARGE_VALUE_BYTES
    const address = this.#allocate(bytes)
    writeWire(this.#heap, address, value)
    this.#setResult(result, address, bytes)
  }

  #setResult(result: number, address: number, bytes: number): void {
    this.#heap.writeUInt32LE(address, result)
    this.#heap.writeUInt32LE(bytes, result + 4)
  }
}
