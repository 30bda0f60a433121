/** The error reference must match the code: every error code and errno, and nothing stale. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import path from 'node:path'
import { it } from 'node:test'
import { errnoRows } from '../../src/base/errno.ts'
import { ERROR_CATALOGUE } from '../../src/base/errors/error-catalogue.ts'
import { PROJECT_ROOT } from '../source-files.ts'
import { ERROR_REFERENCE, renderErrorReference } from './generate-error-reference.ts'

it('the error reference is up to date (npm run generate writes it)', () => {
  assert.equal(readFileSync(path.join(PROJECT_ROOT, ERROR_REFERENCE), 'utf8'), renderErrorReference())
})

it('the error reference lists every code and every errno', () => {
  const page = renderErrorReference()
  for (const [name, { code }] of Object.entries(ERROR_CATALOGUE))
    assert(page.includes(`\n### ${code} ${name}\n`), name)
  for (const { errno } of errnoRows()) assert(page.includes(`\n| ${errno} | `), errno)
  assert(!page.includes('undefined'))
})
