/** A guess about the layout of a CSV file either keeps every row or fails. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { importContent as read } from '../../../../test/support/import/read-file.ts'
import { StorageError } from '../../../base/errors/errors.ts'

const SEED = Number(process.env['SEED'] ?? 20_260_131)
const RUNS = Number(process.env['RUNS'] ?? 150)

async function cellsOf(...given: Parameters<typeof read>): Promise<unknown[][]> {
  return (await read(...given)).rows.map((row) => Object.values(row))
}

test('a header may have years, positions and unnamed columns', async () => {
  const years = 'Land,1999,2000\nChile,3,4\nPeru,5,6\n'
  for (const content of [years, `Exports\n\n${years}`])
    assert.deepEqual((await read('a.csv', content)).rows, [
      { Land: 'Chile', _1999: 3, _2000: 4 },
      { Land: 'Peru', _1999: 5, _2000: 6 },
    ])
  assert.deepEqual((await read('a.csv', '0,1\n7,8\n')).rows, [{ _0: 7, _1: 8 }])
  assert.deepEqual(await cellsOf('a.csv', 'en,de,\ncat,Katze,\ndog,Hund,verify\nowl,Eule,\n'), [
    ['cat', 'Katze', null],
    ['dog', 'Hund', 'verify'],
    ['owl', 'Eule', null],
  ])
})

test('lines are skipped as titles only if there is evidence for the header below them', async () => {
  for (const title of ['Stock\n', 'Stock, May\n', 'Printed:,today,\n,,\n', 'a\nb\nc\n'])
    assert.deepEqual(
      await cellsOf('a.csv', `${title}item,unit,count\nnail,box,3\n`),
      [['nail', 'box', 3]],
      title,
    )
  const unclear = 'Greeting\nhello,world\ngoodbye,moon\n'
  await assert.rejects(read('a.csv', unclear), { message: /line 2/, hint: /--header-line/ })
  assert.deepEqual(await cellsOf('a.csv', unclear, { headerLine: 1 }), [['hello,world'], ['goodbye,moon']])
  assert.deepEqual(await cellsOf('a.csv', unclear, { headerLine: 2 }), [['goodbye', 'moon']])
  await assert.rejects(read('a.csv', unclear, { headerLine: 9 }), /has no header row/)
  assert.deepEqual(await cellsOf('a.csv', 'word\nwood\nword\n'), [['wood'], ['word']])
})

test('clear titles above a table of plain words need no option', async () => {
  const titles = [
    'Stock, May',
    'Stock,,\n,,',
    'Printed:,today,',
    'Title,Stock\n',
    'Author,Jane,\n,,',
    '# a note\n'.repeat(40).trim(),
  ]
  for (const title of titles)
    assert.deepEqual(
      (await read('a.csv', `${title}\nitem,unit,place\nnail,box,shed\n`)).rows,
      [{ item: 'nail', unit: 'box', place: 'shed' }],
      title,
    )
})

test('other titles need no option if the header differs from its rows', async () => {
  for (const content of [
    'Stock\nitem,unit,note\nnail,,\nnut,,\nbolt,tin,old\n',
    'Stock,,\nMay,,\nitem,q1,q2\nnail,1,2\nnut,3,4\nbolt,5,6\n',
    'Stock of May,\nitem,count\nnail,3\n',
    '五月份库存表,\nitem,count\nnail,3\n',
    'Stock of May;;\nitem;unit;use\nnail;box;It holds boards.\n',
    'Stock,,\nMay 2024,,\nitem,count,note\nnail,,\nnut,4,old\nbolt,,\n',
    'Stock,,\n,item,unit\n0,nail,box\n1,nut,bag\n',
    'Stock,\nid,item\n1,nail\n',
    `Stock,\nitem,count\n${'nail,3\nnut,\n'.repeat(6)}`,
    `Title\nitem,count\n${'nail,3\n'.repeat(6)}`,
    'Stock,\nNorth,\n,\nitem,unit\nnail,box\nnut,bag\nbolt,tin\n',
    'Goods,,Price,\nitem,unit,net,gross\nnail,box,1,2\nnut,bag,3,4\nbolt,tin,5,6\n',
  ])
    assert.equal((await read('a.csv', content)).rows[0]?.['item'], 'nail', content)
})

test('a line that may be a header or a row fails, and the hint gives both readings', async () => {
  for (const content of [
    'Stock\nitem,unit\nnail,box\n',
    'Title\nitem,unit\nnail,box\n',
    'Stock\nitem,unit,place\nnail,box,shed\n',
    'Stock of May,,\nitem,unit,place\nnail,box,shed\n',
    '五月份库存表,,\nitem,unit,place\nnail,box,shed\n',
    'Stock,\nitem,count\nnail,3\n',
    'Stock,,\nitem,unit,count\nnail,box,3\n',
    'Stock;;\nitem;unit;use\nnail;box;It holds boards.\n',
  ]) {
    await assert.rejects(read('a.csv', content), { hint: /--header-line 2 .* --header-line 1 / }, content)
    assert.equal((await read('a.csv', content, { headerLine: 2 })).rows[0]?.['item'], 'nail')
    assert.equal((await cellsOf('a.csv', content, { headerLine: 1 })).length, 2)
  }
})

test('a header that names one of several columns is not skipped as a title', async () => {
  for (const content of [
    'Tier,,\nowl,rare,check\nelk,seen,ok\n',
    'Tier,,\nowl,,\nelk,many,check\nbee,12,ok\n',
    'Tier,,\nowl,many,\nelk,12,check\n',
    'Tier,,\nowl,text,check\nelk,,\nbee,,\n',
    'Wild animal,,\nowl,rare,check\nelk,,\nbee,,\n',
    'Wild animal,,\nowl,rare,check\nelk,seen,ok\n',
    'Wild animal,\nowl,many\nelk,12\n',
    'What did you see?,\nowl,many\nelk,12\n',
    'Tier,\nowl,text\nelk,photo\n',
    'Tier,,\nowl,,\nelk,,\n\nbee,rare,check\nfox,,\n',
    'Animal name,,\nowl,rare,check\nelk,seen,ok\n',
  ]) {
    await assert.rejects(read('a.csv', content), { hint: /--header-line/ }, content)
    assert.equal((await cellsOf('a.csv', content, { headerLine: 1 }))[0]?.[0], 'owl')
  }
})

test('a full row does not replace a header that has an unnamed column', async () => {
  const table = 'field,size,\nage,1,\ntitle,text,check\ncity,2,\nzip,3,\n'
  for (const title of ['', '# a note\n', 'Fields\n', 'Fields of May,,\n', 'Fields,,\n\n'])
    assert.deepEqual(
      (await read('a.csv', title + table, { type: new Map([['size', 'VarChar']]) })).rows.map(
        (row) => row['field'],
      ),
      ['age', 'title', 'city', 'zip'],
      title,
    )
  for (const content of [
    '# a note\nTier,\nowl,rare\nelk,seen\n',
    'Zoo\nTier,,Ort,\nowl,many,barn,ok\nelk,12,wood,new\n',
  ])
    await assert.rejects(read('a.csv', content), { hint: /--header-line/ }, content)
})

test('questions as names, a name among the values, and cells of several lines need no option', async () => {
  for (const [content, count] of [
    ['What did you like?,What was missing?\nThe food was good.,We had no chairs.\n', 1],
    ['word,German\nwood,Holz\nword,Wort\nwork,Arbeit\n', 3],
    ['id\ttext\n1\t"if ready:\n\tstart()"\n', 1],
    ['id,text\n1,"Built in\n1990, sold later"\n', 1],
  ] as const)
    assert.equal((await cellsOf('a.csv', content)).length, count, content)
})

test('a first line that looks like a row needs --no-header or --header-line', async () => {
  for (const content of [
    'p7\tred fox\np8\tgrey owl\n',
    '7\tred fox\n8\tgrey owl\n',
    '7\ttext\n8\timage\n',
    'ham\tsee you\nham\tcall me\n',
    '今天下雨了。\n明天会放晴。\n',
    'fox\t[1,2]\nowl\t[3,4]\n',
  ]) {
    await assert.rejects(read('a.tsv', content), { message: /line 1/, hint: /--no-header/ }, content)
    assert.equal((await cellsOf('a.tsv', content, { header: false })).length, 2)
    assert.equal((await cellsOf('a.tsv', content, { headerLine: 1 })).length, 1)
  }
})

test('a stray quote that joins rows is reported with its line, whatever --max-bad-rows allows', async () => {
  for (const delimiter of ['\t', ','])
    for (const last of ['a "b" c', 'a nail of 5"', 'no quote']) {
      const rows = [
        [1, '"Wait'],
        [2, 'plain'],
        [3, last],
      ]
      const content = [['id', 'text'], ...rows].map((cells) => cells.join(delimiter)).join('\n')
      await assert.rejects(read('a.csv', content, { maxBadRows: 9 }), {
        message: /line 2: a quote/,
        hint: /--no-quotes/,
      })
      assert.deepEqual(await cellsOf('a.csv', content, { quotes: false }), rows)
    }
  assert.deepEqual(await cellsOf('a.csv', 'id,text\n1,"a\n2,b"\n', { quotes: true }), [[1, 'a\n2,b']])
  assert.deepEqual(await cellsOf('a.csv', 'id,text\n1,"Hi\nwell, bye"\n'), [[1, 'Hi\nwell, bye']])
})

test('a point that may group thousands keeps the column as text, or is reported', async () => {
  const mixed = 'id;n\n1;4.500\n2;310\n'
  assert.deepEqual(await cellsOf('a.csv', mixed), [
    [1, '4.500'],
    [2, '310'],
  ])
  assert.deepEqual(await cellsOf('a.csv', mixed, { decimalMark: ',' }), [
    [1, 4_500],
    [2, 310],
  ])
  for (const content of [mixed, 'id;n\n1;4.501\n'])
    assert.match((await read('a.csv', content)).warnings.join(), /field 'n': .*--decimal-mark ,/)
  assert.deepEqual(await cellsOf('a.csv', 'id;n\n1;4.501\n2;0.5\n3;7\n'), [
    [1, 4.501],
    [2, 0.5],
    [3, 7],
  ])
})

/** Checks random tables whose header is `Tier` and the given names, and returns the number that were imported. */
async function assertKeepsRows(otherNames: fc.Arbitrary<string[]>): Promise<number> {
  const cell = fc.constantFrom(
    '',
    '',
    'fox',
    'две лисы',
    '今天下雨了。',
    '12',
    'text',
    'p7',
    '5" nail',
    'a | b',
  )
  const tables = otherNames.chain((names) => {
    const row = fc.tuple(
      fc.constantFrom('owl', 'сова', '"Wait', '猫头鹰', 'elk', 'bee'),
      ...names.map(() => cell),
    )
    return fc.array(row, { minLength: 1, maxLength: 6 }).map((rows) => [['Tier', ...names], ...rows])
  })
  let imports = 0
  const property = fc.asyncProperty(tables, fc.constantFrom(',', ';', '\t'), async (table, delimiter) => {
    const content = table.map((cells) => cells.join(delimiter)).join('\n')
    const result = await read('a.csv', content).catch((error: unknown) => {
      assert(error instanceof StorageError && /line \d/.test(error.message), error as Error)
      return null
    })
    if (result === null) return
    imports++
    assert.deepEqual(
      result.rows.map((row) => row['Tier']),
      table.slice(1).map(([first]) => first),
    )
  })
  await fc.assert(property, { seed: SEED, numRuns: RUNS })
  return imports
}

test(`a header with one name is not skipped as a title (seed ${SEED})`, async () => {
  await assertKeepsRows(fc.subarray(['', '', ''], { minLength: 1 }))
})

test(`a table with its header on the first line keeps every row, or fails (seed ${SEED})`, async () => {
  const imports = await assertKeepsRows(
    fc.shuffledSubarray(['note', '城市', 'Größe', '2022', '', '', ''], { minLength: 1, maxLength: 4 }),
  )
  assert(imports > RUNS / 3, `only ${imports} tables were imported`)
})

test('a column may be named after one of its values', async () => {
  for (const content of [
    'Employee,Department,Active\nfox,Sales,Active\nowl,Legal,Inactive\nelk,Sales,Active\n',
    'Active,Full name\nActive,Red Fox\nInactive,Grey Owl\nActive,Old Elk\n',
    'Employee,Active,Paid\nfox,Active,Due\nowl,Inactive,Paid\nelk,Active,Due\n',
  ]) {
    const { rows, warnings } = await read('a.csv', content)
    assert.deepEqual(
      rows.map((row) => row['Active']),
      ['Active', 'Inactive', 'Active'],
    )
    assert.match(warnings.join(), /line 1 is read as the header.*--no-header/)
  }
})

test('a first line whose cells all recur in their columns needs --no-header or --header-line', async () => {
  const content = 'red,small\nred,large\nblue,small\nred,small\n'
  await assert.rejects(read('a.csv', content), { message: /line 1/, hint: /--no-header/ })
  assert.equal((await cellsOf('a.csv', content, { header: false })).length, 4)
})

test('a first row of words above numbers is kept', async () => {
  for (const header of ['Sample,Mass,Length,', 'Sample,Mass,Length,Note']) {
    const content = `${header}\nblank,tbd,missing,redo\nfirst,1,2,ok\nsecond,3,4,ok\nthird,5,6,ok\n`
    assert.deepEqual(
      (await read('a.csv', content)).rows.map((row) => row['Mass']),
      ['tbd', '1', '3', '5'],
    )
    assert.deepEqual(
      (await read('a.csv', content, { maxBadRows: 1 })).rows.map((row) => row['Mass']),
      [1, 3, 5],
    )
  }
})

test('a number with grouped digits and a fraction needs no option', async () => {
  for (const rows of [
    '1,"42,599.00"\n2,"1,250"',
    '1,"42.599,00"\n2,1.250',
    `${'0,7\n'.repeat(300)}1,"42,599.00"\n2,1250`,
  ])
    assert.deepEqual((await cellsOf('a.csv', `id,n\n${rows}\n`, { replace: true })).slice(-2), [
      [1, 42_599],
      [2, 1_250],
    ])
  await assert.rejects(read('a.csv', 'id,n\n1,"42,599.00"\n2,"42.599,00"\n'), /--decimal-mark/)
})

test('an amount among notes does not change the numbers of other columns', async () => {
  for (const [content, weights] of [
    ['id,kg,note\n1,3.875,paid\n2,1.125,"1.299,00"\n3,5,open\n', [3.875, 1.125, 5]],
    ['id;kg;note\n1;3,5;paid\n2;1,25;1,299.00\n3;5;open\n', [3.5, 1.25, 5]],
  ] as const)
    assert.deepEqual(
      (await read('a.csv', content)).rows.map((row) => row['kg']),
      weights,
    )
})

test('a choice that release 0.4 made differently is printed with the option for the other', async () => {
  for (const [name, content, notice, option, types] of [
    ['a.csv', 'id,text,ru\n1,red fox,рыжая лиса бежит домой\n', /--bm25 text/, { bm25: 'text' }, /text_bm25/],
    [
      'a.jsonl',
      '{"name":"dark red","rgb":[139,0,0]}\n',
      /--type rgb=FloatVector/,
      { type: new Map([['rgb', 'FloatVector']]) },
      /rgb:FloatVector/,
    ],
    [
      'a.tsv',
      'id\tscore\n1\t3.875\n2\t5\n3\t1.125\n',
      /--decimal-mark \./,
      { decimalMark: '.' },
      /score:Double/,
    ],
  ] as const) {
    assert.match((await read(name, content)).warnings.join(), notice)
    assert.match((await read(name, content, option)).types, types)
  }
})
