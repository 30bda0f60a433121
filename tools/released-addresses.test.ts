/** Released nodes keep printing the paths of manual pages, so a page that moves leaves a pointer at its old path. */
import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { PROJECT_ROOT } from './source-files.ts'

const PRINTED = {
  '.': ['concepts', 'disk-space', 'failover', 'security', 'write-retries'],
  guide: ['concepts', 'write-retries'],
  operations: [
    'balancing',
    'disk-space',
    'failover',
    'first-cluster',
    'monitoring',
    'restarts',
    'scaling',
    'security',
  ],
  reference: ['errors', 'milvus', 'monitoring', 'options', 'privileges', 'rest'],
}

test('the pages that the messages, alerts and deployment files of releases cite exist', () => {
  const missing = Object.entries(PRINTED)
    .flatMap(([folder, pages]) => pages.map((page) => join('docs', folder, `${page}.md`)))
    .filter((page) => !existsSync(join(PROJECT_ROOT, page)))
  assert.deepEqual(missing, [])
})
