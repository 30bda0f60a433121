/** Refuses an import that would change a value or lose a rule, unless the command's flags decide each such difference. */
import { showText } from '../../../base/display/show-bytes.ts'
import { storageError } from '../../../base/errors/errors.ts'
import { quoteForShell } from '../../../cli-support/target/settings.ts'
import { isLoss, type Loss, type Note, summaryLine } from './notes.ts'

type Decided = {
  readonly allowLoss: readonly Loss[]
  /** The arguments of the command, after the program's name. */
  readonly words: readonly string[]
}

/** The error has one line for each kind of loss, and a command that passes. */
export function refuseLosses(notes: readonly Note[], { allowLoss, words }: Decided): void {
  const losses = Map.groupBy(
    notes.filter(({ effect }) => isLoss(effect) && !allowLoss.includes(effect)),
    ({ effect }) => effect as Loss,
  )
  if (losses.size === 0) return
  const [remedies, accepted]: [string[], Loss[]] = [[], []]
  for (const [loss, ofKind] of losses) {
    remedies.push(...ofKind.flatMap(({ remedy }) => remedy ?? []))
    if (ofKind.some(({ remedy }) => remedy === undefined)) accepted.push(loss)
  }
  const safe = words.map(withoutPassword)
  const command = [
    'holdfast',
    ...safe.map(quoteForShell),
    ...new Set(remedies),
    ...(accepted.length > 0 ? [`--allow-loss ${accepted.join()}`] : []),
  ]
  const lines = Array.from(losses, ([loss, ofKind]) => `  ${loss}: ${summaryLine(loss, ofKind)}`)
  const password = safe.some((word, at) => word !== words[at]) ? ', with the password in PGPASSWORD' : ''
  throw storageError('invalidImportData', {
    message: ['the copy would change values or lose rules, so no table was created', ...lines].join('\n'),
    hint:
      `The notes above have the details. To decide each difference, check and run this command${password}:\n` +
      `    ${showText(command.join(' '))}\n` +
      '  --allow-loss KIND accepts a kind of difference as it is.',
  })
}

function withoutPassword(word: string): string {
  if (!/^postgres(ql)?:\/\//.test(word)) return word
  return word
    .replace(/^([^/]*\/\/[^:/]*):[^/]*@/, '$1@')
    .replace(/(?<=[?&])\w*password=[^&]*&?/gi, '')
    .replace(/[?&]$/, '')
}
