/** Two short programs for the Milvus SDK, against a real node. */
import assert from 'node:assert/strict'
import { before, type TestContext, test } from 'node:test'
import { showFilters } from '../filter-gallery.ts'
import { startMilvusNode } from '../milvus-client.ts'
import { quickStart } from '../vectors-quick-start.ts'

let address: string

before(async (t) => {
  address = (await startMilvusNode(t as TestContext)).address
})

test('the quick start runs twice in a row', async () => {
  const lines: string[] = []
  for (let run = 0; run < 2; run++) await quickStart(address, (line) => void lines.push(line))
  const once = [
    'nearest to brick red: tomato, orange',
    'nearest of the cold ones: sea green',
    'without tomato there are 3',
  ]
  assert.deepEqual(lines, [...once, ...once])
})

test('each example filter returns the expected books', async () => {
  const lines: string[] = []
  await showFilters(address, (line) => void lines.push(line.replace(/ {2,}/, ' → ')))
  assert.deepEqual(lines, [
    'year > 1860 → Middlemarch, Dracula',
    '1850 < year < 1860 → Moby-Dick, Walden',
    'year >= 1850 and price < 10 → Walden, Dracula',
    'title in ["Emma", "Walden"] → Emma, Walden',
    'not (title like "M%") → Emma, Walden, Dracula',
    'title like "%a%" or year % 2 == 0 → Emma, Walden, Middlemarch, Dracula',
    'price is null → Middlemarch',
    'array_contains(tags, "sea") → Moby-Dick',
    'array_contains_any(tags, ["horror", "essay"]) and array_length(tags) == 2 → Dracula',
    'more["pages"] > 500 → Middlemarch',
    'more["author"]["born"] < 1800 → Emma',
    'exists more["pages"] → Walden, Middlemarch',
    'lent == true → Dracula',
    'title == {title} or id in {ids} → Emma, Walden, Middlemarch',
  ])
})
