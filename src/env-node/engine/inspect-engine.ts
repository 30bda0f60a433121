/** Says what is wrong with the files of an engine that is not open. Changes nothing. */
import { EngineFault } from '../../env/engine.ts'
import { checkIdentity, readWitness } from './engine-files.ts'
import { VerifyCount, verifyTables } from './engine-verify.ts'

/** The first damage, or that there is none. `name` is for the words. */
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
