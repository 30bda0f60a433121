/**
 * The sequential model of a few Redis keys, against which histories are checked. Written from the Redis
 * documentation, not from src/state/keys.
 *
 * Values consist of tokens `id/N;` followed by N dots, so a 100 KB value takes a few bytes in the model, and
 * every byte of a reply is still compared.
 */

import type { Model } from '../../checkers/linearizability.ts'
import type { ClientReply } from '../../cluster/redis-client.ts'

/** One command. Keys are given by their index in the group. */
export type KeyOperation =
  | { readonly kind: 'get'; readonly keys: readonly number[] }
  | {
      readonly kind: 'set'
      readonly writes: readonly (readonly [key: number, value: string])[]
      readonly ifAbsent: boolean
      /** The id of the expiry, if the command sets one. */
      readonly expires: number
      readonly returnsOld: boolean
    }
  | { readonly kind: 'append'; readonly key: number; readonly value: string }
  | { readonly kind: 'increment'; readonly key: number; readonly by: number }
  | { readonly kind: 'delete'; readonly keys: readonly number[]; readonly returnsOld: boolean }
  | { readonly kind: 'rename' | 'copy'; readonly from: number; readonly to: number }
  /** EXEC, after WATCH and then GET of `watched`, which answered `seen`. */
  | {
      readonly kind: 'transaction'
      readonly watched: number
      readonly seen: KeyAnswer
      readonly steps: readonly KeyOperation[]
    }
  /**
   * A key expiry, modelled as an operation of the store. If unanswered, it may happen at any time after its invocation, or
   * never. It is marked as answered once every clock is past the expiry time, and must have happened by then; usually the
   * key is already gone.
   */
  | { readonly kind: 'expire'; readonly keys: readonly number[]; readonly expires: number }

/** The reply of EXEC when the watched key was modified. */
export const ABORTED = 'nil'
/** The reply recorded for an expiry. */
export const EXPIRED = ''
const NO_SUCH_KEY = 'ERR no such key'

/** A reply as a comparable string. */
export type KeyAnswer = string

type Cell = { readonly value: string; readonly expires: number } | null
export type KeyState = readonly Cell[]

const NO_EXPIRY = 0

export function makeKeyModel(keyCount: number): Model<KeyState, KeyOperation, KeyAnswer> {
  return {
    initial: new Array<Cell>(keyCount).fill(null),
    step: (state, operation, answer) => {
      // An unchanged value does not prove that the key was not written, so an abort is always valid.
      if (operation.kind === 'transaction' && answer === ABORTED) return state
      if (operation.kind === 'expire' && answer !== undefined) return expireDue(state, operation)
      const next = perform(state, operation)
      return next === null || (answer !== undefined && next.answer !== answer) ? null : next.state
    },
    nameOf: (operation) => (NAMED.has(operation.kind) ? JSON.stringify(operation) : null),
    touches: (operation) => touchedKeys(operation).reduce((bits, key) => bits | (1 << key), 0),
    keyOf: (state) => state.map((cell) => (cell === null ? '-' : `${cell.value}@${cell.expires}`)).join(' '),
  }
}

/** The operation kinds for which two operations with equal arguments have the same effect. */
const NAMED: ReadonlySet<KeyOperation['kind']> = new Set(['increment', 'delete', 'rename', 'copy'])

function touchedKeys(operation: KeyOperation): readonly number[] {
  if ('keys' in operation) return operation.keys
  if ('from' in operation) return [operation.from, operation.to]
  if (operation.kind === 'transaction') return [operation.watched, ...operation.steps.flatMap(touchedKeys)]
  return operation.kind === 'set' ? operation.writes.map(([key]) => key) : [operation.key]
}

type Performed = { readonly state: KeyState; readonly answer: KeyAnswer }

function perform(state: KeyState, operation: KeyOperation): Performed | null {
  switch (operation.kind) {
    case 'get':
      return { state, answer: operation.keys.map((key) => show(state[key] ?? null)).join(' ') }
    case 'set':
      return performSet(state, operation)
    case 'append': {
      const before = state[operation.key] ?? null
      const value = (before?.value ?? '') + operation.value
      const expires = before?.expires ?? NO_EXPIRY
      return { state: put(state, operation.key, { value, expires }), answer: String(lengthOf(value)) }
    }
    case 'increment': {
      const before = state[operation.key] ?? null
      const value = String(Number(before?.value ?? '0') + operation.by)
      const expires = before?.expires ?? NO_EXPIRY
      return { state: put(state, operation.key, { value, expires }), answer: value }
    }
    case 'delete': {
      const present = operation.keys.filter((key) => (state[key] ?? null) !== null)
      const next = operation.keys.reduce((left, key) => put(left, key, null), state)
      const old = operation.returnsOld ? show(state[operation.keys[0] as number] ?? null) : null
      return { state: next, answer: old ?? String(present.length) }
    }
    case 'rename':
    case 'copy':
      return performMove(state, operation)
    case 'transaction':
      return performTransaction(state, operation)
    case 'expire': {
      const next = expireDue(state, operation)
      return next === state ? null : { state: next, answer: EXPIRED }
    }
  }
}

/** A renamed or copied value keeps its TTL, so all keys with that expiry expire together. */
function expireDue(state: KeyState, { keys, expires }: KeyOperation & { readonly kind: 'expire' }): KeyState {
  const due = keys.filter((key) => state[key]?.expires === expires)
  return due.reduce((left, key) => put(left, key, null), state)
}

function performSet(state: KeyState, operation: KeyOperation & { readonly kind: 'set' }): Performed {
  const { writes, ifAbsent, expires, returnsOld } = operation
  const first = writes[0] as readonly [number, string]
  const old = state[first[0]] ?? null
  if (ifAbsent && old !== null) return { state, answer: returnsOld ? show(old) : 'nil' }
  const next = writes.reduce((left, [key, value]) => put(left, key, { value, expires }), state)
  return { state: next, answer: returnsOld ? show(old) : 'OK' }
}

function performMove(
  state: KeyState,
  { kind, from, to }: KeyOperation & { readonly kind: 'rename' | 'copy' },
): Performed {
  const cell = state[from] ?? null
  if (cell === null) return { state, answer: kind === 'rename' ? NO_SUCH_KEY : '0' }
  const copied = put(state, to, cell)
  return kind === 'copy' ? { state: copied, answer: '1' } : { state: put(copied, from, null), answer: 'OK' }
}

function performTransaction(
  state: KeyState,
  { watched, seen, steps }: KeyOperation & { readonly kind: 'transaction' },
): Performed | null {
  if (show(state[watched] ?? null) !== seen) return null
  const answers: KeyAnswer[] = []
  let next = state
  for (const step of steps) {
    const performed = perform(next, step)
    if (performed === null) return null
    next = performed.state
    answers.push(performed.answer)
  }
  return { state: next, answer: answers.join(' ') }
}

function put(state: KeyState, key: number, cell: Cell): KeyState {
  return state.map((before, at) => (at === key ? cell : before))
}

function show(cell: Cell): string {
  return cell === null ? 'nil' : `"${cell.value}"`
}

// ---- Texts

/** Expands each token to the bytes that it stands for. */
export function expandText(tokens: string): string {
  return tokens.replace(/\/(\d+);/g, (token, count: string) => token + '.'.repeat(Number(count)))
}

/** The inverse of `expandText`. A token with wrong padding is left as it is. */
export function compactText(text: string): string {
  return text.replace(/\/(\d+);(\.*)/g, (whole, count: string, dots: string) =>
    dots.length === Number(count) ? `/${count};` : whole,
  )
}

/** The length of the expanded text. */
export function lengthOf(tokens: string): number {
  let length = tokens.length
  for (const [, count] of tokens.matchAll(/\/(\d+);/g)) length += Number(count)
  return length
}

/** Converts a reply to the model's form. */
export function answerOf(reply: ClientReply): KeyAnswer {
  switch (reply.kind) {
    case 'status':
      return reply.text
    case 'bulk':
      return `"${compactText(reply.text)}"`
    case 'integer':
      return String(reply.value)
    case 'nil':
      return 'nil'
    case 'array':
      return reply.items.map(answerOf).join(' ')
    case 'error':
      if (isAnswer(reply)) return reply.text
      throw new Error(`${reply.text} is not a valid reply for a key`)
    case 'lost':
      throw new Error(`${reply.kind} is not a valid reply for a key`)
  }
}

/** Whether the reply reflects the state of the keys. The only such error reply is `ERR no such key`. */
export function isAnswer(reply: ClientReply): boolean {
  return reply.kind !== 'lost' && (reply.kind !== 'error' || reply.text === NO_SUCH_KEY)
}
