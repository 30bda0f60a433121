/** Checks the files and directories that options refer to, as a start would, without changing anything. */
import { accessSync, constants, statSync } from 'node:fs'
import { PeerCertificates } from '../../env-node/network/peer-certificates.ts'
import { parseRootBundle, readPemFile } from '../../env-node/network/pem-files.ts'
import { ClientCertificates } from '../tls/client-certificates.ts'
import { findUnexpandedDataDirectory, loadBackupKey, loadPassword } from './load-options.ts'
import type { OptionProblem } from './option-problem.ts'
import { OPTION_NAMES, type OptionName, specOf } from './option-table.ts'
import { findValueWarnings } from './option-warnings.ts'
import type { Resolution } from './resolve-options.ts'
import { type ResolvedOptions, sourceOf } from './resolved-options.ts'
import { storeKind } from './value-kinds.ts'

export async function checkFiles(resolved: ResolvedOptions): Promise<Omit<Resolution, 'resolved'>> {
  const { values } = resolved
  const problems = [...findUnexpandedDataDirectory(resolved)]
  const warnings: OptionProblem[] = []
  const check = async (name: OptionName, findings: OptionProblem[], run: () => unknown): Promise<void> => {
    try {
      if (values[name] !== null) await run()
    } catch (error) {
      const message = `option ${name}: ${(error as Error).message}`
      findings.push({ where: sourceOf(resolved, name), message, allowed: null })
    }
  }
  await check('password-file', problems, async () => {
    warnings.push(
      ...findValueWarnings('password', (await loadPassword(resolved)) ?? '', `${values['password-file']}:1`),
    )
  })
  await check('backup-key-file', problems, () => loadBackupKey(resolved))
  await check('backup-previous-key-file', problems, () => loadBackupKey(resolved, 'backup-previous-key'))
  await check('peer-tls-dir', problems, () => new PeerCertificates(values['peer-tls-dir'], () => undefined))
  await check('client-tls-dir', problems, () =>
    ClientCertificates.load({ directory: values['client-tls-dir'], clientCaFile: null }),
  )
  await check('client-ca-file', problems, async () =>
    parseRootBundle(await readPemFile(values['client-ca-file'])),
  )
  await check('procedures', problems, () => accessSync(values.procedures ?? '', constants.R_OK))
  await check('data-dir', problems, () => checkDirectory(values['data-dir'], false))
  // A node can start while its object stores are unavailable, so these problems are only warnings.
  for (const name of OPTION_NAMES.filter((one) => specOf(one).kind === storeKind)) {
    const url = values[name]
    if (typeof url === 'string' && url.startsWith('file:'))
      await check(name, warnings, () => checkDirectory(new URL(url), true))
  }
  return { problems, warnings }
}

function checkDirectory(path: string | URL, mustExist: boolean): void {
  if (statSync(path, { throwIfNoEntry: mustExist })?.isDirectory() === false)
    throw new Error(`${String(path)} is not a directory`)
}
