/**
 * Finds the entry of a backfill or rebuild in a repeated step. A function has no stable identity, because its author may correct
 * it and a bundler may rewrite it. Changed code therefore continues the next entry, unless there is evidence against that.
 */
import { HoldfastError } from '../../api/holdfast-error.ts'
import type { RunningStep } from './running-step.ts'
import { digestOf, type Entry, hasProgress } from './step-record.ts'

type FunctionCall = {
  readonly call: 'backfill' | 'rebuild'
  readonly name: string
  readonly code: string
  /** The filter or the options. */
  readonly options: string
  /** Whether the function sets other fields than the entry's function did. Null if that is unknown. */
  readonly differsFrom?: (entry: Entry, isSameCode: boolean) => Promise<boolean | null>
}

const FINGERPRINTS_MAX = 32
/** A longer digest would reveal the numbers in the code. */
const TOKEN_DIGEST_CHARS = 3

/** Claims or appends the entry before its first `await`, so that concurrent calls keep their order. */
export async function entryOf(
  step: RunningStep,
  { call, name, code, options, differsFrom }: FunctionCall,
): Promise<Entry> {
  const { record, block } = step
  const codeDigest = `${code.length} ${digestOf(code)} `
  const digest = codeDigest + digestOf(options)
  const shape = shapeOf(code)
  const fingerprints = [digest, digestOf(shape.join() + options)]
  const tokens = shape.map((token) => digestOf(token).slice(0, TOKEN_DIGEST_CHARS))
  const identity = { block, digest, fingerprints, tokens }
  const extendsShape = (one: Entry): boolean => (one.tokens ?? []).every((token) => tokens.includes(token))
  const peers = record.entries.filter(
    (one) => one.call === call && one.name === name && one.number !== undefined,
  )
  const claim = (matches: (entry: Entry) => boolean): Entry | undefined =>
    record.claim((one) => peers.includes(one) && matches(one))
  const hasSameCode = (one: Entry): boolean => one.digest.startsWith(codeDigest)
  const entry = claim((one) => one.digest === digest) ?? claim((one) => one.block === block)
  const applied = peers.filter((one) => one.block === block && hasProgress(one))
  const belongsToOther = (fingerprint: string): boolean =>
    !entry?.fingerprints?.includes(fingerprint) &&
    applied.some(
      (one) => one.fingerprints?.includes(fingerprint) && !record.claimants.get(one)?.includes(fingerprint),
    )
  if (fingerprints.some(belongsToOther)) throw changedStep(step, call, name)
  const number = 1 + Math.max(0, ...peers.map((one) => one.number ?? 0))
  const claimed = entry ?? record.append({ call, name, number, target: null, ...identity })
  // A function that extends its entry's shape is an edit, so a later call with the old shape is no evidence.
  const inherited = extendsShape(claimed) ? (claimed.fingerprints ?? []).filter(isShape) : []
  record.claimants.set(claimed, [...fingerprints, ...inherited])
  if (entry === undefined || !hasProgress(entry)) {
    // If an unknown function has claimed a finished entry, a later call that extends the entry's shape is its edit.
    for (const one of applied) {
      const isReplaced =
        one.isDone && record.claimants.get(one)?.every((own) => !one.fingerprints?.includes(own))
      if (
        isReplaced &&
        extendsShape(one) &&
        (differsFrom === undefined || (await differsFrom(one, false)) === false)
      )
        throw changedStep(step, call, name)
    }
    return Object.assign(claimed, identity)
  }
  const twins = peers.filter((one) => one.digest === entry.digest).length
  const isElsewhere =
    !hasSameCode(entry) && occurrences(step.source, entry) - occurrences(code, entry) >= twins
  if (isElsewhere || (await differsFrom?.(entry, hasSameCode(entry)))) throw changedStep(step, call, name)
  return entry.isDone
    ? entry
    : Object.assign(entry, {
        digest,
        tokens,
        fingerprints: [...new Set([...(entry.fingerprints ?? []), ...fingerprints])].slice(-FINGERPRINTS_MAX),
      })
}

/** The other kind of fingerprint is the digest of the exact code, which has several words. */
function isShape(fingerprint: string): boolean {
  return !fingerprint.includes(' ')
}

/** The property names, numbers and arithmetic operators of the code, which a minifier keeps. */
function shapeOf(code: string): string[] {
  const tokens =
    code
      .replaceAll(/\/\/.*|\/\*[^]*?\*\//g, '')
      .match(/\b\d[\w.]*|(?<=[^.]\.)\w+|(?<=[{,]\s*)\w+(?=\s*:)|[-+*/%]/g) ?? []
  return [
    ...new Set(
      tokens.map((token) => (/^\d/.test(token) ? String(Number(token.replaceAll('_', ''))) : token)),
    ),
  ].sort()
}

/** How often `source` contains the code of the entry's function. The journal does not store code, which may hold secrets. */
function occurrences(source: string, { digest }: Entry): number {
  const [length, wanted] = digest.split(' ')
  return [...source.matchAll(/\(|\b\w|\$/g)].filter(
    ({ index }) => digestOf(source.slice(index, index + Number(length))) === wanted,
  ).length
}

function changedStep(step: RunningStep, call: string, name: string): HoldfastError {
  return new HoldfastError({
    code: 'parameterInvalid',
    message: `the step '${step.name}' has already applied a ${call} of '${name}', and now has another ${call} in its place`,
    hint: `Restore the order of the calls, and put the new ${call} after them. To run it first, or after an edited one, wrap it in the step's once(name, run).`,
  })
}
