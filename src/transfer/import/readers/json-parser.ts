/**
 * Parses JSON without rounding a number, and accepts the NaN and Infinity that Python writes. `JSON.parse` does neither.
 * Throws a `SyntaxError`.
 */
import { Buffer } from 'node:buffer'
import { parseNumber, scanFloats, scanNumbers } from './numbers.ts'
import type { ColumnUses } from './reader.ts'

const DEPTH_MAX = 128
const NUMBER = /-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?/y
const WORDS = Object.entries({
  true: true,
  false: false,
  null: null,
  NaN: Number.NaN,
  Infinity: Number.POSITIVE_INFINITY,
  '-Infinity': Number.NEGATIVE_INFINITY,
})

export type Members = { readonly names: string[]; readonly values: unknown[] }

export function parseJson(text: string): unknown {
  const parser = new Parser(text)
  return parser.last(parser.value(0))
}

/** The members of an object, in the order of the text. Null for other JSON. */
export function parseMembers(text: string, useOf?: ColumnUses): Members | null {
  const parser = new Parser(text)
  if (parser.peek() === '{') return parser.last(parser.members(1, useOf))
  parser.last(parser.value(0))
  return null
}

/** The index of the quote that closes the string at `start`, or -1. */
export function findStringEnd(text: string, start: number): number {
  for (let end = text.indexOf('"', start + 1); end >= 0; end = text.indexOf('"', end + 1)) {
    let before = end - 1
    while (text.charCodeAt(before) === 0x5c) before--
    if ((end - before) % 2 === 1) return end
  }
  return -1
}

class Parser {
  readonly #text: string
  #at = 0

  constructor(text: string) {
    this.#text = text
  }

  /** Skips white space. */
  peek(): string | undefined {
    while (this.#at < this.#text.length && this.#text.charCodeAt(this.#at) <= 0x20) this.#at++
    return this.#text[this.#at]
  }

  last<Value>(value: Value): Value {
    return this.peek() === undefined ? value : this.#fail('the end')
  }

  value(depth: number): unknown {
    if (depth >= DEPTH_MAX) throw new SyntaxError(`JSON is nested more than ${DEPTH_MAX} levels deep`)
    const first = this.peek()
    if (first === '"') return this.#string()
    if (first === '[') return this.#items(depth + 1)
    if (first === '{') {
      const { names, values } = this.members(depth + 1)
      return Object.fromEntries(names.map((name, at) => [name, values[at]]))
    }
    const start = this.#at
    NUMBER.lastIndex = start
    if (NUMBER.test(this.#text)) {
      this.#at = NUMBER.lastIndex
      return parseNumber(this.#text.slice(start, this.#at))
    }
    const [word, value] = WORDS.find(([one]) => this.#text.startsWith(one, start)) ?? this.#fail('a value')
    this.#at += word.length
    return value
  }

  members(depth: number, useOf?: ColumnUses): Members {
    const members: Members = { names: [], values: [] }
    this.#at++
    if (this.#accept('}')) return members
    do {
      if (this.peek() !== '"') this.#fail('a name in double quotes')
      const name = this.#string()
      if (!this.#accept(':')) this.#fail("':'")
      members.names.push(name)
      members.values.push(useOf === undefined ? this.value(depth) : this.#column(useOf(name), depth))
    } while (this.#accept(','))
    return this.#accept('}') ? members : this.#fail("',' or '}'")
  }

  #column(use: ReturnType<ColumnUses>, depth: number): unknown {
    this.peek()
    const start = this.#at
    const scanned = use === 'floats' ? scanFloats(this.#text, start) : null
    if (scanned !== null) {
      this.#at = scanned.end
      return scanned.floats
    }
    const value = this.value(depth)
    return use === 'source' ? Buffer.from(this.#text.slice(start, this.#at)) : value
  }

  #items(depth: number): unknown[] {
    const scanned = scanNumbers(this.#text, this.#at)
    if (scanned !== null) {
      this.#at = scanned.end
      return scanned.numbers
    }
    const items: unknown[] = []
    this.#at++
    if (this.#accept(']')) return items
    do items.push(this.value(depth))
    while (this.#accept(','))
    return this.#accept(']') ? items : this.#fail("',' or ']'")
  }

  #string(): string {
    const start = this.#at
    const end = findStringEnd(this.#text, start)
    if (end < 0) throw new SyntaxError(`the string at character ${start + 1} is not closed`)
    this.#at = end + 1
    // Parse to get a new string, because a slice would keep the whole chunk of the file in memory.
    return JSON.parse(this.#text.slice(start, end + 1)) as string
  }

  #accept(character: string): boolean {
    if (this.peek() !== character) return false
    this.#at++
    return true
  }

  #fail(what: string): never {
    throw new SyntaxError(`expected ${what} at character ${this.#at + 1}`)
  }
}
