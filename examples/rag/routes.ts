/** The HTTP routes. Every call on the knowledge base takes its owner from the session, never from the request. */
import { join } from 'node:path'
import { serveStatic } from '@hono/node-server/serve-static'
import { betterAuth } from 'better-auth'
import { type Database, HoldfastError } from 'holdfast'
import { holdfastAdapter } from 'holdfast/better-auth'
import { Hono } from 'hono'
import { bodyLimit } from 'hono/body-limit'
import { secureHeaders } from 'hono/secure-headers'
import { InvalidInput, type KnowledgeBase } from './knowledge-base.ts'

const FILE_MIB_MAX = 5
const RESULTS = 3
const SEARCH_TIMEOUT_MS = 10_000
const NOT_TEXT = 'The file is not UTF-8 or UTF-16 text. Save it as plain text in UTF-8.'

type Routes = Hono<{ Variables: { owner: string } }>

export function createRoutes(db: Database, base: KnowledgeBase, baseURL: string, secret: string): Routes {
  const auth = betterAuth({
    database: holdfastAdapter(db),
    emailAndPassword: { enabled: true },
    telemetry: { enabled: false },
    baseURL,
    trustedOrigins: [baseURL.replace('//localhost:', '//127.0.0.1:')],
    secret,
  })
  const app: Routes = new Hono()
  app.use(secureHeaders({ contentSecurityPolicy: { defaultSrc: ["'self'"] } }))
  app.use(
    bodyLimit({
      maxSize: FILE_MIB_MAX * 2 ** 20,
      onError: (c) => c.json({ message: `The file is larger than ${FILE_MIB_MAX} MiB.` }, 413),
    }),
  )
  app.all('/api/auth/*', (c) => auth.handler(c.req.raw))
  app.use('/api/*', async (c, next) => {
    const session = await auth.api.getSession({ headers: c.req.raw.headers })
    if (session === null) return c.json({ message: 'Sign in first.' }, 401)
    c.set('owner', session.user.id)
    // The browser must not show a document from its cache after a sign-out.
    c.header('Cache-Control', 'no-store')
    return next()
  })

  app.get('/api/documents', async (c) => c.json(await base.list(c.var.owner)))
  app.put('/api/documents/:name', async (c) => {
    const text = decodeText(new Uint8Array(await c.req.arrayBuffer()))
    return c.json({ id: await base.upload(c.var.owner, c.req.param('name'), text) })
  })
  app.get('/api/documents/:name', async (c) => {
    const text = await base.original(c.var.owner, c.req.param('name'))
    return text === null ? c.notFound() : c.text(text)
  })
  app.delete('/api/documents/:name', async (c) => {
    await base.delete(c.var.owner, c.req.param('name'))
    return c.json({})
  })
  app.get('/api/search', async (c) => {
    const question = c.req.query('q')?.trim()
    if (!question) throw new InvalidInput('Enter a question.')
    const signal = AbortSignal.timeout(SEARCH_TIMEOUT_MS)
    return c.json(await base.search(c.var.owner, question, RESULTS, signal))
  })

  app.use(serveStatic({ root: join(import.meta.dirname, 'public') }))
  app.onError((error, c) => {
    if (error instanceof InvalidInput) return c.json({ message: error.message }, 400)
    if (error.name === 'TimeoutError' || (error instanceof HoldfastError && error.code === 'overloaded'))
      return c.json({ message: 'The server is busy. Try again shortly.' }, 503, { 'Retry-After': '1' })
    console.error(error)
    return c.json({ message: 'The request failed; see the server log.' }, 500)
  })
  return app
}

/** Windows programs save "Unicode" text as UTF-16 with a byte order mark. The decoder removes the mark. */
function decodeText(bytes: Uint8Array): string {
  const encoding = { '255,254': 'utf-16le', '254,255': 'utf-16be' }[bytes.subarray(0, 2).join()] ?? 'utf-8'
  let text: string
  try {
    text = new TextDecoder(encoding, { fatal: true }).decode(bytes)
  } catch (cause) {
    throw new InvalidInput(NOT_TEXT, { cause })
  }
  if (text.includes('\0')) throw new InvalidInput(NOT_TEXT)
  return text
}
