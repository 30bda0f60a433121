import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { test } from 'node:test'
import { makeSidebar } from '../../../site/sidebar.ts'
import { stagePages } from '../../../site/stage-pages.ts'
import { PROJECT_ROOT } from '../../../tools/source-files.ts'

test('the sidebar lists each page of the manual once, and fails on a page that the index omits', (t) => {
  const directory = mkdtempSync(path.join(tmpdir(), 'holdfast-site-'))
  t.after(() => rmSync(directory, { recursive: true }))
  const pages = stagePages(PROJECT_ROOT, directory)
  const listed = makeSidebar(pages).flatMap(({ items }) =>
    items.map(({ link }) => link.slice(1).replace(/html$/, 'md')),
  )
  assert.deepEqual(listed.sort(), [...pages.keys()].filter((page) => page.startsWith('docs/')).sort())
  const orphan = path.posix.join('docs', 'orphan.md')
  assert.throws(() => makeSidebar(new Map([...pages, [orphan, '# Orphan']])), /does not list .*orphan/)
})
