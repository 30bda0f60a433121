/**
 * Writes src/state/tables/distance/kernel-bytes.ts from kernel.wat beside it, so that the product needs neither an assembler
 * nor a file at run time. A test fails while the bytes are stale.
 */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import wabt from 'wabt'
import { PROJECT_ROOT } from './source-files.ts'

export const KERNEL_SOURCE = 'src/state/tables/distance/kernel.wat'
export const KERNEL_BYTES = 'src/state/tables/distance/kernel-bytes.ts'

const LINE_CHARACTERS = 100

export async function renderKernelBytes(): Promise<string> {
  const assembler = await wabt()
  const source = readFileSync(path.join(PROJECT_ROOT, KERNEL_SOURCE), 'utf8')
  const parsed = assembler.parseWat('kernel.wat', source, { simd: true, threads: true, relaxed_simd: false })
  const { buffer: bytes } = parsed.toBinary({})
  parsed.destroy()
  assert(WebAssembly.validate(bytes), 'the kernel is not a valid WebAssembly module')
  const text = Buffer.from(bytes).toString('base64')
  const lines = text.match(new RegExp(`.{1,${LINE_CHARACTERS}}`, 'g')) ?? []
  return `/** kernel.wat, assembled by \`node tools/compile-vector-kernel.ts\`. Do not edit. */
import { Buffer } from 'node:buffer'

export const KERNEL_BYTES: Uint8Array = Buffer.from(
  [
${lines.map((line) => `    '${line}',`).join('\n')}
  ].join(''),
  'base64',
)
`
}

if (import.meta.main) writeFileSync(path.join(PROJECT_ROOT, KERNEL_BYTES), await renderKernelBytes())
