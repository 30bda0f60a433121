import assert from 'node:assert/strict'
import { test } from 'node:test'
import { splitChunks } from '../../../examples/rag/chunks.ts'

test('text without headings, paragraphs or spaces is split and kept whole', () => {
  for (const text of ['one line', 'word '.repeat(900), '語'.repeat(2_500), 'a\r\n\r\nb']) {
    const chunks = splitChunks(text)
    assert.equal(chunks.join('').replace(/\s/g, ''), text.replace(/\s/g, ''))
    assert(chunks.every((chunk) => chunk.length <= 1_002))
  }
})

test('each chunk repeats the headings of its section, with any line ending', () => {
  const long = 'x'.repeat(900)
  for (const ending of ['\n', '\r\n', '\r'])
    assert.deepEqual(splitChunks(['# A', long, ' ', long, '## B', '', '[c](d)', '## E', 'f'].join(ending)), [
      `A\n\n${long}`,
      `A\n\n${long}`,
      'A › B\n\nc',
      'A › E\n\nf',
    ])
})

test('a heading without text stays searchable', () => {
  assert.deepEqual(splitChunks('# Only a heading\n'), ['Only a heading'])
  assert.deepEqual(splitChunks('# Invoice 4711\n\n### Overdue\n\n## Items\n\nNails'), [
    'Invoice 4711 › Overdue',
    'Invoice 4711 › Items\n\nNails',
  ])
})

test('code is not mistaken for a heading or a link', () => {
  const code = '```sh\n# Install\n[a](b)\n```\nCall handlers[0](event) or `[c](d)`.'
  assert.deepEqual(splitChunks(`# Setup\n${code}\n# Use\nRun it.`), [`Setup\n\n${code}`, 'Use\n\nRun it.'])
})
