/** The startup check against the context modules of earlier Better Auth releases. */
import { afterEach, expect, test, vi } from 'vitest'

async function adapterOn(context) {
  vi.resetModules()
  vi.doMock('@better-auth/core/context', () => context)
  return (await import('../../../src/adapters/better-auth.ts')).holdfastAdapter
}

afterEach(() => {
  vi.doUnmock('@better-auth/core/context')
  vi.resetModules()
  vi.restoreAllMocks()
})

test.each([
  ['1.7.7', 1],
  ['1.7.20', 1],
  ['1.7.21', 0],
  ['1.10.0', 0],
])('release %s gets %i warnings', async (version, warnings) => {
  const warn = vi.spyOn(console, 'warn').mockImplementation(() => {})
  const create = await adapterOn({
    getBetterAuthVersion: () => version,
    tryGetCurrentAuthEndpointContext: () => {},
  })
  create({})
  expect(warn.mock.calls.filter(([text]) => text.includes('needs Better Auth 1.7.21'))).toHaveLength(warnings)
})

test('release 1.6 gets an error that names the version needed', async () => {
  const create = await adapterOn({ getBetterAuthVersion: () => '1.6.34' })
  expect(() => create({})).toThrow('needs Better Auth 1.7.21 or later, but 1.6.34 is installed')
})
