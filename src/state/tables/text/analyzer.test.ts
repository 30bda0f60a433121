/** Analyzer revision 1. runtime/language-packages.test.ts covers revision 2. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Analyzer, analyzerOf } from './analyzer.ts'
import { highlight } from './highlight.ts'
import { containsPhrase } from './phrase.ts'

function terms(params: object, text: string): string {
  return analyzerOf({ analyzerParams: JSON.stringify(params) })
    .tokens(text)
    .map(({ term }) => term)
    .join('|')
}

function filtered(filter: unknown, text: string): string {
  return terms({ tokenizer: 'whitespace', filter: [filter] }, text)
}

test('built-in analyzers', () => {
  const text = "The high-scale Databases aren't ΟΔΟΣ 42!"
  assert.equal(terms({}, text), 'the|high|scale|databases|aren|t|οδοσ|42')
  assert.equal(terms({ type: 'english', stop_words: ['high'] }, text), 'scale|databas|aren|t|οδοσ|42')
  assert.equal(terms({ type: 'whitespace' }, text), "The|high-scale|Databases|aren't|ΟΔΟΣ|42!")
  assert.equal(
    terms({ type: 'chinese' }, '我们喜欢北京，Raft 很好。').replace('很|好', '很好'),
    '我们|喜欢|北京|Raft|很好',
  )
})

test('the word segmenter covers a long text without splitting a character', () => {
  const text = `a${'😀'.repeat(1_500)}${'北京，'.repeat(700)}`
  const tokens = analyzerOf({ analyzerParams: '{"tokenizer":"icu"}' }).tokens(text)
  assert.equal(tokens.map(({ start, end }) => text.slice(start, end)).join(''), text)
  assert(tokens.every(({ term }) => term.isWellFormed()))
  assert.equal(tokens.filter(({ term }) => term === '北京').length, 700)
})

test('filters', () => {
  assert.equal(filtered('asciifolding', 'Café Straße Łódź 北京'), 'Cafe|Strasse|Lodz|北京')
  assert.equal(filtered('alphanumonly', 'a1 é b!'), 'a1')
  assert.equal(filtered('cncharonly', 'a 北京 !'), '北京')
  assert.equal(filtered('removepunct', 'a , b.'), 'a')
  assert.equal(filtered({ type: 'length', max: 3 }, 'abc abcd éé'), 'abc')
  assert.equal(filtered({ type: 'stop', stop_words: ['_english_', 'x'] }, 'the x y'), 'y')
  assert.equal(
    filtered({ type: 'decompounder', word_list: ['dampf', 'schiff'] }, 'dampfschiff dampfer'),
    'dampf|schiff|dampfer',
  )
})

test('unsupported and malformed analyzer definitions are rejected with an error that names the problem', () => {
  const cases: readonly (readonly [object, RegExp])[] = [
    [{ type: 'arabic' }, /analyzer type 'arabic'/],
    [{ type: 'english', tokenizer: 'standard' }, /option 'type'/],
    [{ filter: ['lowercase'] }, /requires a tokenizer/],
    [{ tokenizer: 'standard', char_filter: [] }, /option 'char_filter'/],
    [{ tokenizer: { type: 'jieba', dict: [] } }, /option 'dict' of the tokenizer 'jieba'/],
    [{ tokenizer: 'standard', filter: [{ type: 'regex', expr: 'a' }] }, /filter 'regex'/],
    [{ tokenizer: 'standard', filter: [{ type: 'stemmer', language: 'tamil' }] }, /language 'tamil'/],
    [
      { tokenizer: 'standard', filter: [{ type: 'decompounder', word_list: ['a'.repeat(65)] }] },
      /exceeds 64/,
    ],
    [{ stop_words: ['_french_'] }, /list '_french_'/],
    [{ stop_words: 'a' }, /array of strings/],
    [[], /JSON object/],
  ]
  for (const [params, message] of cases) assert.throws(() => terms(params, ''), message)
})

test('phrase matching computes the slop for gaps, reordered words, repeated words and removed stop words', () => {
  const analyzer = analyzerOf({ analyzerParams: '{"type":"english"}' })
  const leastSlop = (text: string, phrase: string): number =>
    [0, 1, 2, 3, 4].findIndex((slop) => containsPhrase(analyzer, text, analyzer.tokens(phrase), slop))
  assert.equal(leastSlop('x b c x c d', 'c d'), 0)
  assert.equal(leastSlop('b x c x d', 'b c d'), 2)
  assert.equal(leastSlop('c b', 'b c'), 2)
  assert.equal(leastSlop('b c', 'b c b'), -1)
  assert.equal(leastSlop('b x b', 'b b'), 1)
  assert.equal(leastSlop('king of the hill', 'kings on a hill'), 0)
  assert.equal(leastSlop('king of the hill', 'king hill'), 2)
})

test('highlight fragments count code points and cycle through the tags', () => {
  const style = {
    preTags: ['[', '{'],
    postTags: [']', '}'],
    fragmentOffset: 2,
    fragmentSize: 6,
    fragmentCount: 2,
  }
  const fragments = highlight(
    analyzerOf({}),
    '😀😀😀 X x and more x, then later x',
    (term) => term === 'x',
    style,
  )
  assert.deepEqual(fragments, ['😀 [X] {x} ', 'e [x], t'])
})

test('a vocabulary that exceeds the token cache displaces only a part of it, and new frequent tokens still enter', () => {
  let misses = 0
  const filter = (token: string): string[] => {
    misses += 1
    return [token]
  }
  const analyzer = new Analyzer((text, emit) => emit(text, 0, text.length, 0), [filter], [])
  const missesOf = (count: number, tokenAt: (at: number) => string): number => {
    misses = 0
    for (let at = 0; at < count; at++) analyzer.tokens(tokenAt(at))
    return misses
  }
  assert.equal(missesOf(40_000, String), 40_000)
  assert(missesOf(40_000, String) < 10_000)
  assert(missesOf(1_000, () => 'frequent') <= 16)
})
