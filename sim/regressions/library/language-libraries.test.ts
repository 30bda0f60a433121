import assert from 'node:assert/strict'
import { test } from 'node:test'
import { LANGUAGE_PACKAGES } from '../../../src/runtime/language-packages.ts'
import { setLanguageLoaders } from '../../../src/state/tables/text/language-libraries.ts'
import { runConnected } from './connect-scenario.ts'

test('a library that fails to load fails only the calls that analyze text with it', () =>
  runConnected({ seed: 1, nodes: 1 }, async ({ connect }) => {
    const db = await connect()
    setLanguageLoaders({ ...LANGUAGE_PACKAGES, jieba: () => assert.fail('no binary') })
    const chinese = await db.tables.create('chinese', { dimension: 2, analyzer: 'chinese' })
    await chinese.insert([{ id: 1, vector: [1, 0], text: '北京市' }])
    const failure = /failed to load the analyzer library 'jieba' .*no binary/
    await assert.rejects(chinese.search('北京'), failure)
    await assert.rejects(chinese.deleteMany({ filter: 'not text_match(text, "北京")' }), failure)
    assert.equal((await chinese.search([1, 0])).length, 1)
    const german = await db.tables.create('german', { analyzer: 'german' })
    await german.insert([{ id: 1, text: 'Häuser' }])
    assert.equal((await german.search('Haus')).length, 1)
    await db.close()
  }))

test('after a transient load failure, searches and filters see the rows that were written during it', () =>
  runConnected({ seed: 1, nodes: 1 }, async ({ connect }) => {
    const db = await connect()
    const fill = async (name: string) => {
      const texts = await db.tables.create(name, { analyzer: 'german' })
      await texts.insert(['Häuser', 'Haus', 'Buch'].map((text, id) => ({ id, text })))
      await texts.upsert([{ id: 3, text: 'Haus und Hof' }])
      await texts.deleteMany({ filter: 'id == 1' })
      return texts
    }
    let isFailing = true
    const stemmers = () => (isFailing ? assert.fail('EMFILE') : LANGUAGE_PACKAGES.stemmers())
    setLanguageLoaders({ ...LANGUAGE_PACKAGES, stemmers })
    const [searched, filtered] = [await fill('searched'), await fill('filtered')]
    for (const texts of [searched, filtered]) await assert.rejects(texts.search('Haus'), /EMFILE/)
    isFailing = false
    const expected = await (await fill('healthy')).search('Haus')
    assert.deepEqual(
      expected.map(({ id }) => id),
      [0, 3],
    )
    assert.deepEqual(await searched.search('Haus'), expected)
    assert.deepEqual(await filtered.query({ filter: 'not text_match(text, "Haus")' }), [
      { id: 2, text: 'Buch' },
    ])
    await db.close()
  }))

test('a phrase of 1,024 Chinese words is accepted, although its terms overlap', () =>
  runConnected({ seed: 1, nodes: 1 }, async ({ connect }) => {
    const db = await connect()
    const texts = await db.tables.create('texts', { analyzer: 'chinese' })
    const text = '北京市，'.repeat(1_024)
    await texts.insert([{ id: 1, text }])
    assert.equal((await texts.query({ filter: `phrase_match(text, "${text}")` })).length, 1)
    await db.close()
  }))
