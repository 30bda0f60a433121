/** Text tables align in a terminal, whatever the script. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { renderColumns } from './columns.ts'

test('wide characters take two columns, and combining marks none', () => {
  const rows = ['北京。', '한국', 'ｱｲ', 'e\u0301', '👍🏽', '𠮷', 'abc'].map((text, at) => [text, at])
  assert.deepEqual(renderColumns(['名', '编号'], rows).split('\n'), [
    '名      编号',
    '北京。     0',
    '한국       1',
    'ｱｲ         2',
    'e\u0301          3',
    '👍🏽         4',
    '𠮷         5',
    'abc        6',
    '',
  ])
})
