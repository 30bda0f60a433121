/** The stop lists of an analyzer revision. Revision 3 corrects those of the packages. */
import { languageLibrary } from './language-libraries.ts'

/** Listed words that are also common nouns, such as "state" and "summer", so a search must find them. */
const NOUNS: Readonly<Record<string, string>> = {
  arabic: 'أب أخ اطار الوقت زيارة سنة سنوات صباح عام عدد عين قوة لقاء مساء نهاية',
  dutch: 'wezen',
  french: 'été étés aura auras avions fût sommes',
  german: 'waren weg würde',
  hungarian: 'cikk cikkek cikkeket',
  italian: 'faccia',
  norwegian: 'vår',
  spanish: 'estado estados sentido sentidos',
  swedish: 'vår',
}

export function stopList(name: string, revision: number): ReadonlySet<string> {
  const words = languageLibrary('stopLists').get(name) as ReadonlySet<string>
  if (revision < 3) return words
  const nouns = NOUNS[name]?.split(' ') ?? []
  return new Set(
    [...words].filter((word) => !nouns.includes(word)).flatMap((word) => [word, respell(name, word)]),
  )
}

/** The Hungarian list was decoded as Latin-1 instead of Latin-2, and the Thai list spells SARA AM as two characters. */
function respell(name: string, word: string): string {
  return name === 'hungarian' ? word.replaceAll('õ', 'ő') : word.replaceAll('\u0e4d\u0e32', '\u0e33')
}
