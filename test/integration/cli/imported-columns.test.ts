/** Programs written for release 0.4 address imported columns with names beyond ASCII as dynamic values. */
import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { open } from '../../../src/index.ts'
import { runHoldfast, temporaryDirectory } from '../holdfast-process.ts'

test('an imported column resolves by its field name and by its dynamic name', async (t) => {
  const directory = await temporaryDirectory(t)
  const [file, dataDir] = [join(directory, 'costs.csv'), join(directory, 'data')]
  await writeFile(file, 'id,Betrag (Fremdwährung),Größe\n1,10,S\n2,20,M\n3,,L\n')
  const { code, err } = await runHoldfast(t, [
    'import',
    file,
    '--table=costs',
    '--offline',
    '--data-dir',
    dataDir,
  ])
  assert.equal(code, 0, err)
  await using db = await open({ dataDir })
  const costs = db.tables.get('costs')
  await costs.insert([{ id: 4, 'Betrag (Fremdwährung)': 40 }])
  const amount = '$meta["Betrag (Fremdwährung)"]'
  for (const [filter, ids] of [
    ['Betrag_Fremdwährung == 20', [2]],
    [`${amount} > 15`, [2, 4]],
    [`${amount} + 1 == 11 or $meta["Größe"] like "L%"`, [1, 3]],
    [`${amount} not in [10]`, [2, 4]],
    [`exists ${amount}`, [1, 2, 4]],
    [`${amount} is null`, [3]],
  ] as const)
    assert.deepEqual(
      (await costs.query({ filter })).map(({ id }) => id),
      ids,
      filter,
    )
})
