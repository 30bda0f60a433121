/** Lets a scenario delay or surround one call inside a simulated node. */
import assert from 'node:assert/strict'
import type { TestContext } from 'node:test'
import { toWideJson } from '../../../src/base/json/wide-json.ts'

/** Runs `action` before or after the first call of a method whose arguments match. */
export function intercept(
  { mock }: TestContext,
  [owner, method, pattern]: readonly [object, string, RegExp?],
  action: (proceed: () => Promise<unknown>) => Promise<unknown>,
): void {
  const methods = owner as Record<string, (...args: unknown[]) => Promise<unknown>>
  const original = methods[method] ?? assert.fail(`no method ${method}`)
  const mocked = mock.method(methods, method, function (this: unknown, ...args: unknown[]) {
    if (pattern?.test(toWideJson(args)) === false) return original.apply(this, args)
    mocked.mock.restore()
    return action(() => original.apply(this, args))
  })
}
