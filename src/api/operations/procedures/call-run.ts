/**
 * One call of a procedure (docs/internals/design/tables/procedures.md#execution). The function is asynchronous, but the executor
 * is not. A short statement therefore runs at once, inside the call on `tx`, and the function continues in a microtask. A statement
 * that needs several steps is deferred to `execute`, which lets the thread serve other requests between them.
 *
 * When the microtask queue is empty, the function has either ended or waits. If it waits and no statement is deferred, it has awaited
 * something else, and the call fails.
 */

import { type ByteString, utf8ToBytes } from '../../../base/bytes.ts'
import { showSize } from '../../../base/display/show-quantity.ts'
import type { ProcedureRun } from '../../../env/procedures.ts'
import { missingOnLeader } from '../../../server/views/procedure-module.ts'
import { DataType, isVector, type Schema } from '../../../state/tables/columns/schema.ts'
import type { Task } from '../../../state/tables/common/task.ts'
import { rollBack, savepointOf } from '../../../state/tables/executor/execute.ts'
import type {
  BatchOutcome,
  CallAnswer,
  CallError,
  ProcedureCall,
} from '../../../state/tables/executor/procedure-calls.ts'
import { Rejection } from '../../../state/tables/executor/rejection.ts'
import {
  decodeByteString,
  decodeValue,
  encodeValue,
  withEncoding,
} from '../../../state/tables/values/value-codec.ts'
import { STATEMENTS_MAX } from '../../arguments.ts'
import type { ErrorFields } from '../../holdfast-error.ts'
import type { ProcedureSession } from '../../procedure-contract.ts'
import { fieldsOf } from '../error-fields.ts'
import { type FieldHistory, historyOf } from '../schema/alter-operations.ts'
import type { Statement } from '../transaction-statements.ts'
import { type BatchParts, type BatchScope, type Granted, NeedsKeys } from './batch-scope.ts'
import { callErrorOf, indicatesBug, ownError, statementErrorOf } from './call-errors.ts'
import { CallStatements } from './call-statements.ts'

const CALL_MS_MAX = 5_000
const RESULT_BYTES_MAX = 16 * 1024 * 1024
/** One byte can describe an object, so without a budget a caller could force a restart of the thread with its argument alone. */
const ARGUMENT_BUDGET = 2 ** 21
const LIMITS_HINT = 'Nothing was written. See the limits in docs/guide/procedures.md.'

type Deferred = PromiseWithResolvers<unknown> & { readonly task: Task<unknown> }

export class CallRun implements ProcedureRun, ProcedureSession {
  readonly procedure: string
  readonly tableIds: string
  readonly identity: string
  readonly savepoint: readonly number[]
  /** The job commands of the call, unless it has failed. */
  commands: (readonly ByteString[])[] = []
  givenKeys: BatchOutcome['givenKeys'] = []
  cost: BatchOutcome['costs'][number] = [0, 0]
  /** Set if an unhandled error of the call has surfaced after its success. */
  lateError: CallError | null = null
  /** Null once the frame has ended, so that a leaked `tx` retains no rows. */
  #parts: BatchParts | null
  #statements: CallStatements | null = null
  readonly #granted: Granted | undefined
  readonly #call: ProcedureCall
  #state: 'running' | 'succeeded' | 'closed' = 'running'
  #result: ByteString | null = null
  #error: CallError | null = null
  #hasThrown = false
  /** An exception of the node, or `NeedsKeys`. `execute` throws it, so that the procedure cannot catch it. */
  #interruption: { readonly error: unknown } | null = null
  readonly #deferred: Deferred[] = []
  #statementCount = 0
  #completed: number[] | undefined

  constructor(parts: BatchParts, scope: BatchScope, call: ProcedureCall) {
    this.procedure = call.name
    this.savepoint = savepointOf(parts.drafts)
    this.#parts = parts
    this.#call = call
    this.#granted = scope.procedureNamed(call.name)
    this.tableIds = this.#granted?.tableIds ?? ''
    this.identity = `${this.tableIds} ${call.tenant} ${call.argument}`
    if (this.#granted !== undefined)
      this.#statements = new CallStatements(scope, this.#granted, call, parts.drafts)
  }

  /** Returns null if the call must be sent again. Unless the call has succeeded, it leaves nothing in the drafts. */
  *execute(): Task<CallAnswer | null> {
    const { drafts, round } = this.#parts as BatchParts
    const statements = this.#statements
    if (statements === null) return missingOnLeader(this.procedure)
    const [startedMs, examined] = [round.elapsedMs(), round.rowsExamined()]
    try {
      yield* this.#runFunction(startedMs + CALL_MS_MAX)
      this.#state = 'succeeded'
      if (this.#error === null) yield* statements.checkConstraints(this.savepoint)
    } catch (error) {
      if (!(error instanceof Rejection || error instanceof NeedsKeys)) throw error
      this.#result = null
      this.#error = error instanceof Rejection ? ownError(fieldsOf(error)) : null
    }
    this.cost = [round.elapsedMs() - startedMs, round.rowsExamined() - examined]
    const [result, error, completed] = [this.#result, this.#error, this.#completed]
    if (result !== null && error === null) {
      this.givenKeys = statements.givenKeys
      return completed === undefined ? result : { result, completed }
    }
    this.release()
    this.commands = []
    this.lateError = null
    rollBack(drafts, this.savepoint)
    // As after a failed commit, a worker must retry the jobs that the call would have completed. After a throw, the handler decides.
    return error && (this.#hasThrown ? { error } : { error, completed })
  }

  release(): void {
    this.#state = 'closed'
    this.#parts = this.#statements = null
    for (const { task } of this.#deferred.splice(0)) task.return(undefined)
  }

  run(given: Statement): unknown {
    const { host } = this.#requireRunning()
    if (++this.#statementCount > STATEMENTS_MAX) this.abandon(`ran more than ${STATEMENTS_MAX} statements`)
    if (this.#isStopped) return this.#stop()
    const mustWait = this.#deferred.length > 0 || host.isSliceOver()
    let task: Task<unknown>
    try {
      const statements = this.#statements as CallStatements
      const sharesValues = this.#sharesValues(given)
      task = statements.execute(sharesValues || mustWait ? copyOf(given) : given)
      if (sharesValues) task = withCopiedResult(task)
      const step = mustWait ? null : task.next()
      if (step?.done === true) return step.value
    } catch (error) {
      const thrown = this.#errorFor(error)
      if (thrown === null) return this.#stop()
      throw thrown
    }
    const deferred = { ...Promise.withResolvers<unknown>(), task }
    this.#deferred.push(deferred)
    // An unhandled rejection has the async context in which it happened. That of a derived promise is the call's.
    return deferred.promise.then((value) => value)
  }

  enqueue(queue: string, commands: readonly (readonly ByteString[])[]): void {
    this.#requireQueue(queue)
    for (const args of commands) this.commands.push(args)
  }

  complete(id: unknown, token: unknown): void {
    this.#requireRunning()
    const jobs = this.#call.jobs ?? []
    const at = jobs.findIndex((job) => job[1] === id && job[2] === token)
    const [queue] =
      jobs[at] ?? this.#refuse('complete() takes a job that the caller has passed in the argument')
    if (this.#completed?.includes(at)) this.#refuse('the call already completes this job')
    this.#requireQueue(queue)
    this.#completed = [...(this.#completed ?? []), at]
    this.commands.push(['holdfast.qcomplete', utf8ToBytes(queue), utf8ToBytes(id as string), String(token)])
  }

  historyOf(table: string): FieldHistory {
    this.#requireRunning()
    return historyOf((this.#statements as CallStatements).tableNamed(table))
  }

  onUnhandled(error: unknown): boolean {
    if (this.#state === 'running') this.#fail(error)
    else if (this.#state === 'succeeded') this.lateError ??= callErrorOf(error)
    return this.#state !== 'closed'
  }

  abandon(problem: string): void {
    if (this.#state !== 'running') return
    const message = `procedure '${this.procedure}' ${problem}`
    this.#error ??= ownError({ code: 'procedureFailed', message, hint: LIMITS_HINT })
  }

  get #isStopped(): boolean {
    return this.#error !== null || this.#interruption !== null
  }

  /** Starts the function, and runs its deferred statements until it has ended. */
  *#runFunction(deadlineMs: number): Task<void> {
    const { host, round } = this.#parts as BatchParts
    const refusal = host.refusalOf(this)
    if (refusal !== null) return this.abandon(refusal)
    const resume = host.start(this, () => void this.#callFunction())
    yield
    while (this.#deferred.length > 0 && !this.#isStopped) {
      if (round.elapsedMs() > deadlineMs) this.abandon(`ran for more than ${CALL_MS_MAX / 1_000} s`)
      else if (this.#stepDeferred()) resume()
      yield
    }
    if (this.#interruption !== null) throw this.#interruption.error
    if (this.#result === null) this.abandon('awaited something other than a call on tx')
  }

  async #callFunction(): Promise<void> {
    try {
      const result = await (this.#granted as Granted).code.run(this, this.#decodeArgument())
      if (this.#state === 'running') this.#keepResult(result)
    } catch (error) {
      if (this.#state === 'running') this.#fail(error)
    }
  }

  #decodeArgument(): unknown {
    try {
      return decodeByteString(this.#call.argument, ARGUMENT_BUDGET)
    } catch (error) {
      throw this.#errorOf(fieldsOf(error))
    }
  }

  #keepResult(result: unknown): void {
    try {
      this.#result =
        result === undefined ? '' : withEncoding(result, (bytes, length) => bytes.latin1Slice(0, length))
    } catch (error) {
      return this.abandon(`returned a value that cannot be sent: ${callErrorOf(error).message}`)
    }
    if (this.#result.length > RESULT_BYTES_MAX)
      this.abandon(`returned more than ${showSize(RESULT_BYTES_MAX)}`)
  }

  /** Runs one step of the oldest deferred statement. Returns true if that has settled its promise. */
  #stepDeferred(): boolean {
    const { task, resolve, reject } = this.#deferred[0] as Deferred
    try {
      const step = task.next()
      if (step.done !== true) return false
      resolve(step.value)
    } catch (error) {
      const thrown = this.#errorFor(error)
      if (thrown === null) return false
      reject(thrown)
    }
    this.#deferred.shift()
    return true
  }

  /** The error that the function receives for a statement. Returns null and interrupts the call if it must receive none. */
  #errorFor(error: unknown): Error | null {
    const fields = statementErrorOf(error)
    if (fields !== null) return this.#errorOf(fields)
    // A deep recursion of the function can leave too little of the stack for a statement.
    if (error instanceof RangeError) this.#fail(error)
    else this.#interruption ??= { error }
    return null
  }

  /** A promise that never settles ends the function for good. An error would not end a loop that catches it. */
  #stop(): Promise<never> {
    return new Promise(() => {})
  }

  #fail(thrown: unknown): void {
    const error = callErrorOf(thrown)
    if (indicatesBug(error)) this.#parts?.host.report(this.procedure, thrown)
    this.#hasThrown ||= this.#error === null
    this.#error ??= error
  }

  /** Whether a statement or its result could refer to memory that a draft or a view also uses, and that the function could change. */
  #sharesValues([method, name, operation]: Statement): boolean {
    if (method === 'Query' && operation === 'related') return true
    return hasArrays((this.#statements as CallStatements).tableNamed(name).schema)
  }

  #requireRunning(): BatchParts {
    if (this.#state === 'running') return this.#parts as BatchParts
    throw this.#errorOf({ code: 'closed', message: `the call of procedure '${this.procedure}' has ended` })
  }

  #requireQueue(queue: string): void {
    this.#requireRunning()
    if (!this.#granted?.queues.includes(queue))
      this.#refuse(`procedure '${this.procedure}' does not declare the queue '${queue}'`)
  }

  #refuse(message: string): never {
    throw this.#errorOf({ code: 'parameterInvalid', message })
  }

  #errorOf(fields: ErrorFields): Error {
    return (this.#granted as Granted).code.errorOf(fields)
  }
}

const schemasWithArrays = new WeakMap<Schema, boolean>()

function hasArrays(schema: Schema): boolean {
  return schemasWithArrays.getOrInsertComputed(schema, holdsArrays)
}

function holdsArrays({ fields }: Schema): boolean {
  return fields.some(({ type }) => type === DataType.bytes || type === DataType.array || isVector(type))
}

function* withCopiedResult(task: Task<unknown>): Task<unknown> {
  return copyOf(yield* task)
}

/** Copies a value as its way between a handle and a node would. */
function copyOf<Value>(value: Value): Value {
  return decodeValue(encodeValue(value)) as Value
}
