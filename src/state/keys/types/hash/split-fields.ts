/** Runs the write commands with a FIELDS clause in parts (state/keys/transactions/parts.ts). The rules are part of the replicated format. */
import type { ByteString } from '../../../../base/bytes.ts'
import { parseInteger } from '../../numbers/integers.ts'
import type { Reply } from '../../reply.ts'
import type { KvTransaction } from '../../transaction.ts'
import { chunksOf, PART_ELEMENTS, type Part, type Parts, type Splitter } from '../../transactions/parts.ts'
import { guarded } from '../aggregate/control-flow.ts'
import type { Args } from '../aggregate/define-command.ts'
import { checkValueSize, withinReplyLimit } from '../aggregate/limits.ts'
import { hexpire, hgetdel, hgetex, hpersist, hsetex } from './expiring-fields.ts'
import { parseAccess } from './field-arguments.ts'
import { openHash } from './hashes.ts'

type Words = readonly ByteString[]
type Run = (transaction: KvTransaction, args: Args) => Reply
/** `head` holds the arguments before FIELDS, `words` the fields and any values, and `tail` the arguments after them. */
type Clause = { readonly head: Words; readonly words: Words; readonly tail: Words; readonly width: number }

/**
 * The maximum number of arguments outside the FIELDS clause, which every part repeats. A command with more has duplicate
 * options or is invalid, and is not split.
 */
const OTHER_WORDS_MAX = 16

/** Returns null if the FIELDS clause is small or malformed. `width` is the number of arguments per field. */
function findLargeClause(args: Words, width: number): Clause | null {
  if (args.length <= PART_ELEMENTS) return null
  const at = args
    .slice(0, OTHER_WORDS_MAX)
    .findIndex((word, index) => index > 1 && word.toLowerCase() === 'fields')
  const count = at < 0 ? 0 : Number(parseInteger(args[at + 1] as ByteString) ?? 0)
  const end = at + 2 + width * count
  if (count <= PART_ELEMENTS || end > args.length || at + args.length - end > OTHER_WORDS_MAX) return null
  return { head: args.slice(0, at), words: args.slice(at + 2, end), tail: args.slice(end), width }
}

function* partsOf(run: Run, { head, words, tail, width }: Clause): Generator<Part, void> {
  for (const chunk of chunksOf(words, width * PART_ELEMENTS)) {
    const args: Words = [...head, 'fields', String(chunk.length / width), ...chunk, ...tail]
    yield guarded((transaction) => run(transaction, args as Args))
  }
}

function* replyPerField(run: Run, clause: Clause): Parts {
  const replies: Reply[] = []
  for (const part of partsOf(run, clause)) replies.push(...((yield part) as readonly Reply[]))
  return yield guarded(() => withinReplyLimit(replies))
}

/** FNX and FXX apply to all fields together, so they are checked before the first write. */
function* setFields(args: Words, clause: Clause): Parts {
  const condition = yield guarded((transaction) => {
    const parsed = parseAccess(args as Args, transaction)
    for (let at = 1; at < parsed.words.length; at += 2)
      checkValueSize(transaction, parsed.words[at] as ByteString)
    return parsed.condition
  })
  for (const chunk of condition === null ? [] : chunksOf(clause.words, 2 * PART_ELEMENTS)) {
    const fields = chunk.filter((_, at) => at % 2 === 0)
    const violations = yield guarded((transaction) => {
      const hash = openHash(transaction, args[1] as ByteString)
      hash.prefetch(fields)
      return hash.filter(fields, condition === 'fnx').length
    })
    if (violations !== 0) return 0
  }
  const isKept = (word: ByteString): boolean => word.toLowerCase() !== condition
  const head = clause.head.filter((word, at) => at < 2 || isKept(word))
  for (const part of partsOf(hsetex, { ...clause, head, tail: clause.tail.filter(isKept) })) yield part
  return 1
}

function splitter(width: number, split: (args: Words, clause: Clause) => Parts): Splitter {
  return (args) => {
    const clause = findLargeClause(args, width)
    return clause === null ? null : split(args, clause)
  }
}

function perField(run: Run, ...names: readonly string[]): (readonly [string, Splitter])[] {
  return names.map((name) => [name, splitter(1, (_args, clause) => replyPerField(run, clause))])
}

export const FIELD_SPLITTERS: readonly (readonly [string, Splitter])[] = [
  ['hsetex', splitter(2, setFields)],
  ...perField(hexpire, 'hexpire', 'hexpireat', 'hpexpire', 'hpexpireat'),
  ...perField(hgetdel, 'hgetdel'),
  ...perField(hgetex, 'hgetex'),
  ...perField(hpersist, 'hpersist'),
]
