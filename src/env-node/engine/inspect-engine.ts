/** Read-only diagnosis of a closed engine's files. */
import { EngineFault } from '../../env/engine.ts'
import { checkIdentity, readWitness } from './engine-files.ts'
import { VerifyCount, verifyTables } from './engine-verify.ts'

/** Describes the first corruption found, or its absence. `name` is used only in the message. */
export async function inspectEngine(folder: string, name: string): Promise<string> {
  try {
    const { witness } = await readWitness(folder)
    await checkIdentity(folder, name, witness)
    if (witness === null) return `${name}: WITNESS is missing or corrupt, so the tables cannot be verified`
    await verifyTables({ folder, name }, witness.tables, new VerifyCount(() => undefined))
    return `${name}: all tables are intact; its state may have diverged from the other replicas`
  } catch (error) {
    if (error instanceof EngineFault && error.kind === 'corruption') return error.message
    throw error
  }
}
