/** Column names, the choice of the text column and its analyzer, and encodings, in scripts other than Latin. */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { test } from 'node:test'
import { createMultibyteEncoder } from '@exodus/bytes/multi-byte.js'
import { createSinglebyteEncoder } from '@exodus/bytes/single-byte.js'
import { importContent as read } from '../../../../test/support/import/read-file.ts'

const CHINESE = '我们明天一起去图书馆看书，然后在学校的食堂吃午饭。'
const JAPANESE = '明日は友達と図書館に行って、それから学校の食堂で昼ご飯を食べます。'
const KOREAN = '내일은 친구와 도서관에 가서 책을 읽고 학교 식당에서 점심을 먹을 것이다.'
const RUSSIAN = 'Завтра мы пойдём в библиотеку и потом пообедаем в столовой на первом этаже.'

test('a column keeps its name in any script, without spaces and punctuation', async () => {
  const { types } = await read('a.csv', 'id,单价（元）,№,e\u0301le\u0300ve,काम,कम,２月\n1,2.5,1,1,1,1,true\n')
  assert.equal(types, 'id:Int64 单价_元:Double No:Int64 élève:Int64 काम:Int64 कम:Int64 _２月:Bool')
  assert.deepEqual((await read('a.csv', 'id,काम\n1,2\n', { ignore: ['कम'] })).rows, [{ id: 1, काम: 2 }])
})

test('the column with the most text is indexed, with an analyzer for its script', async () => {
  const icu = '{"tokenizer":"icu","filter":["lowercase","removepunct"]}'
  for (const [text, expected] of [
    [CHINESE, '{"type":"chinese"}'],
    [JAPANESE, icu],
    ['พรุ่งนี้เราจะไปห้องสมุดด้วยกันแล้วกินข้าวกลางวัน', icu],
    ['The sign above the door said 图书馆 in red.', icu],
    [RUSSIAN, '{"type":"russian"}'],
    ['Завтра ми підемо до бібліотеки і пообідаємо.', undefined],
    [KOREAN, undefined],
    ['Tomorrow we will walk to the library.', undefined],
  ] as const) {
    const { schema, analyzerParams } = await read(
      'a.csv',
      `id,by,正文\n1,Alexandra Konstantinopoulou,${text}\n`,
    )
    assert.deepEqual(
      [schema[3], analyzerParams],
      ['正文_bm25: SparseFloatVector, BM25 of 正文', expected],
      text,
    )
  }
})

test('--analyzer overrides the choice, also beside a vector, and an unknown name is rejected', async () => {
  const content = 'text,vector\nzwei Häuser,[1 2]\n'
  assert.equal((await read('a.csv', content, { analyzer: 'german' })).analyzerParams, '{"type":"german"}')
  await assert.rejects(read('a.csv', content, { analyzer: 'klingon' }), /klingon/)
})

test('another encoding fails without --encoding, also after a long ASCII start, and imports with it', async () => {
  const padding = `0,${'x'.repeat(100_000)}\n`
  for (const [encoding, text] of [
    ['gb18030', CHINESE],
    ['big5', '我們明天一起去圖書館看書，然後在學校的餐廳吃午飯。'],
    ['shift_jis', JAPANESE],
    ['euc-jp', JAPANESE],
    ['euc-kr', KOREAN],
    ['windows-1251', RUSSIAN],
  ] as const) {
    const encode = (encoding === 'windows-1251' ? createSinglebyteEncoder : createMultibyteEncoder)(encoding)
    for (const content of [`id,text\n${padding}1,${text}\n`, JSON.stringify({ id: 1, text })]) {
      await assert.rejects(read('a.txt', encode(content)), {
        message: new RegExp(`line ${content.startsWith('id') ? 3 : 1}: the text is not valid UTF-8`),
        hint: /--encoding, such as windows-1252/,
      })
      assert.deepEqual((await read('a.txt', encode(content), { encoding })).rows.at(-1), { id: 1, text })
    }
  }
})

test('the Windows extension of EUC-KR is decoded', async () => {
  const korean = Buffer.from('text\n\x8c\x63\n', 'latin1')
  for (const encoding of ['euc-kr', 'cp949'])
    assert.deepEqual((await read('a.csv', korean, { encoding })).rows, [{ text: '똠' }])
})

test('UTF-16 needs a byte order mark or --encoding, even if its bytes are valid UTF-8', async () => {
  for (const name of ['name', 'имя', '海上', '雪']) {
    const little = Buffer.from(`${name}\nx\n`, 'utf16le')
    const marked = Buffer.from(`\ufeff${name}\nx\n`, 'utf16le')
    const rows = [{ [name]: 'x' }]
    for (const [encoding, bytes, withMark] of [
      ['utf-16le', little, marked],
      ['utf-16be', Buffer.from(little).swap16(), Buffer.from(marked).swap16()],
    ] as const) {
      await assert.rejects(read('a.csv', bytes), { hint: /--encoding.*utf-16le/ })
      assert.deepEqual((await read('a.csv', bytes, { encoding })).rows, rows)
      assert.deepEqual((await read('a.csv', withMark)).rows, rows)
      assert.deepEqual((await read('a.csv', withMark, { encoding: 'gbk' })).rows, rows)
    }
  }
})

test('UTF-8 keeps the NUL characters of its values', async () => {
  assert.deepEqual((await read('a.csv', 'id,text\n1,a\0b\n')).rows, [{ id: 1, text: 'a\0b' }])
  const { rows } = await read('a.csv', 'text,id\n\0b,1\n', { encoding: 'utf-8' })
  assert.deepEqual(rows, [{ id: 1, text: '\0b' }])
})

test('invalid text is reported with its line, and an unknown encoding is refused', async () => {
  const mixed = Buffer.concat([Buffer.from('text\n图书馆的报纸\n'), createMultibyteEncoder('gbk')(CHINESE)])
  await assert.rejects(read('a.csv', mixed), /line 3: the text is not valid UTF-8/)
  const corrupt = Buffer.concat([Buffer.from(`text\n${RUSSIAN}`), Buffer.of(0xff)])
  await assert.rejects(read('a.csv', corrupt), { message: /line 2/, hint: /Correct that line/ })
  for (const encoding of ['ebcdic', 'iso-2022-kr'])
    await assert.rejects(read('a.csv', 'id\n1\n', { encoding }), /is unknown/)
})
