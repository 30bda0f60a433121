/** `migrate()` requires all steps of a database in one list, but tests that share a database each have their own. */
import type { Database, Migration } from 'holdfast'

/** Makes the database forget the steps that it has recorded. */
export function dropJournal({ tables }: Pick<Database, 'tables'>): Promise<void> {
  return tables.drop('holdfast_migrations')
}

/** Runs one step as the only step of the database. */
export async function migrateAlone(db: Database, name: string, run: Migration['run']): Promise<string[]> {
  await dropJournal(db)
  return db.migrate([{ name, run }])
}
