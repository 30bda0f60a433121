import assert from 'node:assert/strict'
import { test } from 'node:test'
import { splitChunks } from '../../../examples/rag/chunks.ts'

test('text without headings, paragraphs or spaces is split and kept whole', () => {
  for (const text of [
    'one line',
    '# Only a heading\n',
    'word '.repeat(900),
    '語'.repeat(2_500),
    'a\r\n\r\nb',
  ]) {
    const chunks = splitChunks(text)
    assert.equal(chunks.join('').replace(/\s/g, ''), text.replace(/\s/g, ''))
    assert(chunks.every((chunk) => chunk.length <= 1_002))
  }
})

test('each chunk repeats the heading of its section', () => {
  const long = 'x'.repeat(900)
  assert.deepEqual(splitChunks(`# A\n${long}\n\n${long}\n## B\n\n[c](d)`), [
    `# A\n\n${long}`,
    `# A\n\n${long}`,
    '## B\n\nc',
  ])
})
