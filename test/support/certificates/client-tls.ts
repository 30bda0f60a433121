/** The certificates that make-client-tls.sh generates, and directories in the layout of a Kubernetes secret. */
import { readFileSync } from 'node:fs'
import { mkdir, mkdtemp, rename, symlink, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { fileURLToPath } from 'node:url'

export type Pair = { readonly cert: string; readonly key: string }

export function certificatePath(name: string): string {
  return fileURLToPath(new URL(`client-tls/${name}`, import.meta.url))
}

export const CA_FILE = certificatePath('ca.crt')
export const CA = readFileSync(CA_FILE, 'utf8')
export const WRONG_CA_FILE = certificatePath('../stranger/ca.crt')
export const WRONG_CA = readFileSync(WRONG_CA_FILE, 'utf8')

/** `../stranger/tls` is from another CA. */
export function pairOf(
  name: 'server' | 'renewed' | 'expired' | 'named' | 'client' | '../stranger/tls',
): Pair {
  const read = (suffix: string): string => readFileSync(certificatePath(name + suffix), 'utf8')
  return { cert: read('.crt'), key: read('.key') }
}

/** `tls.crt` and `tls.key` are symlinks through `..data`, which `updateSecret` replaces. */
export async function createSecret(directory: string, pair: Pair): Promise<string> {
  await mkdir(directory)
  await updateSecret(directory, pair)
  for (const name of ['tls.crt', 'tls.key']) await symlink(join('..data', name), join(directory, name))
  return directory
}

export async function updateSecret(directory: string, { cert, key }: Pair): Promise<void> {
  const version = await mkdtemp(join(directory, '..version'))
  await writeFile(join(version, 'tls.crt'), cert)
  await writeFile(join(version, 'tls.key'), key)
  await symlink(basename(version), join(directory, '..data_tmp'))
  await rename(join(directory, '..data_tmp'), join(directory, '..data'))
}
