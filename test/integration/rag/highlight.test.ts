import assert from 'node:assert/strict'
import { test } from 'node:test'
import { highlight } from '../../../examples/rag/highlight.ts'

const CASES = [
  ['other forms of a word match', 'BOOKING hotels', '«Book» a «hotel», not a bookcase.'],
  ['stop words and contractions do not match', "What's the limit?", "It's the «limit»? What else?"],
  ['markup stays text', '<img>', '<«img» src=x> &amp; <mark>'],
  ['a question is not a pattern', '.* (a+ [', 'Any text .* (a+ ['],
  ['non-ASCII text keeps its characters', 'BRÛLÉE', 'İ 🍮 crème «brûlée»\n\n'],
] as const

for (const [name, question, expected] of CASES)
  test(name, () => {
    const spans = highlight(expected.replace(/[«»]/g, ''), question)
    assert.equal(spans.map(({ text, isMatch }) => (isMatch ? `«${text}»` : text)).join(''), expected)
  })
