/** Measures the text of a column in a way that is comparable between scripts, and chooses its analyzer by script. */

/** A string of one word, such as a URL or a code, counts as at most this many characters. */
const WORD_CHARS_MAX = 8
/** Scripts are counted in this many leading characters of each string. */
const SAMPLE_CHARS = 256

/**
 * The first script that has its `share` of the text chooses the analyzer. Scripts that the standard analyzer cannot split into
 * words need only a small share, and Japanese precedes Chinese because it has Han characters too. `weight` approximates the
 * number of Latin letters that one character stands for.
 */
const SCRIPTS = [
  {
    letters: /[\p{sc=Hiragana}\p{sc=Katakana}]+/gu,
    weight: 2,
    isSpaced: false,
    share: 0.05,
    analyzer: 'icu',
  },
  {
    letters: /[\p{sc=Thai}\p{sc=Lao}\p{sc=Khmer}\p{sc=Myanmar}]+/gu,
    weight: 1,
    isSpaced: false,
    share: 0.05,
    analyzer: 'icu',
  },
  { letters: /\p{sc=Han}+/gu, weight: 3, isSpaced: false, share: 0.5, analyzer: 'chinese' },
  { letters: /\p{sc=Hangul}+/gu, weight: 2, isSpaced: true, share: 0.5, analyzer: 'standard' },
  // Cyrillic letters that Russian lacks, and letters of Persian and Urdu that Arabic lacks.
  { letters: /[ђєіїјљњћўџқңүәپچژکگی]+/gu, weight: 1, isSpaced: true, share: 0.01, analyzer: 'standard' },
  { letters: /\p{sc=Cyrillic}+/gu, weight: 1, isSpaced: true, share: 0.5, analyzer: 'russian' },
  { letters: /\p{sc=Arabic}+/gu, weight: 1, isSpaced: true, share: 0.5, analyzer: 'arabic' },
  { letters: /\p{sc=Greek}+/gu, weight: 1, isSpaced: true, share: 0.5, analyzer: 'greek' },
  { letters: /\p{sc=Tamil}+/gu, weight: 1, isSpaced: true, share: 0.5, analyzer: 'tamil' },
] as const
/** If no script has its share, this much text without spaces still needs ICU's word segmentation. */
const UNSPACED_SHARE_MIN = 0.05

export class TextProfile {
  readonly #scriptChars = SCRIPTS.map(() => 0)
  #sampledChars = 0
  #chars = 0
  #hasPhrases = false

  /** The amount of text, in Latin characters or their equivalent. */
  get chars(): number {
    return this.#chars
  }

  /** Whether some string has several words. */
  get hasPhrases(): boolean {
    return this.#hasPhrases
  }

  /** A value of `--analyzer`. */
  get analyzer(): string {
    const shareOf = (at: number): number => (this.#scriptChars[at] as number) / this.#sampledChars
    const isMixed = SCRIPTS.some(({ isSpaced }, at) => !isSpaced && shareOf(at) >= UNSPACED_SHARE_MIN)
    return SCRIPTS.find(({ share }, at) => shareOf(at) >= share)?.analyzer ?? (isMixed ? 'icu' : 'standard')
  }

  observe(text: string): void {
    const sample = text.slice(0, SAMPLE_CHARS)
    let [weighted, unspaced] = [sample.length, 0]
    if (/[\u0370-\u1fff\u2e80-\uffff]/.test(sample))
      for (const [at, { letters, weight, isSpaced }] of SCRIPTS.entries()) {
        const count = sample.length - sample.replace(letters, '').length
        this.#scriptChars[at] = (this.#scriptChars[at] as number) + weight * count
        weighted += (weight - 1) * count
        if (!isSpaced) unspaced += weight * count
      }
    const isPhrase = text.includes(' ') || (unspaced > WORD_CHARS_MAX && !/^\w+:\/\//.test(sample))
    this.#sampledChars += weighted
    this.#hasPhrases ||= isPhrase
    this.#chars += isPhrase ? (text.length * weighted) / sample.length : Math.min(weighted, WORD_CHARS_MAX)
  }
}
