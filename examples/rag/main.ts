/**
 * Answers questions from a directory of Markdown files, by default Holdfast's operations manual. It ingests new and changed files,
 * runs their jobs, and prints the best passages for each question. The first run downloads two small models from Hugging Face.
 *
 *   npm ci --prefix examples/rag/models
 *   node examples/rag/main.ts [--url holdfast://HOST:PORT,…] [--data-dir DIR] [--documents DIR] [QUESTION …]
 */
import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { connect, open } from 'holdfast'
import * as models from './models/models.js'
import { KnowledgeBase } from './knowledge-base.ts'

const SAMPLE_QUESTION = 'One of my servers died. How do I swap in a new one?'
const POLL_MS = 50

const { values: flags, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    url: { type: 'string' },
    'data-dir': { type: 'string', default: './holdfast-data' },
    documents: { type: 'string', default: join(import.meta.dirname, '../../docs/operations') },
  },
})

// The only line that differs between one process and a cluster.
const db = await (flags.url === undefined ? open({ dataDir: flags['data-dir'] }) : connect(flags.url))
try {
  const base = await KnowledgeBase.create(db, models)
  for (const file of await readdir(flags.documents, { recursive: true })) {
    if (!file.endsWith('.md')) continue
    const version = await base.ingest(file, await readFile(join(flags.documents, file), 'utf8'))
    if (version !== null) console.error(`Ingested ${file}, version ${version}`)
  }
  // On a cluster, any number of other processes can run workers.
  base.startWorker(({ document }) => console.error(`Linked ${document}`))
  while ((await base.pendingJobs()) > 0) await sleep(POLL_MS)
  for (const question of positionals.length > 0 ? positionals : [SAMPLE_QUESTION]) {
    console.log(`Question: ${question}\n`)
    for (const { document, text } of await base.search(question, 3)) {
      const related = await base.relatedTo(document)
      console.log(`[${document}; see also ${related.join(', ')}]\n${text}\n`)
    }
  }
} finally {
  await db.close()
}
