/**
 * The library and the Milvus port share the code that refuses a request. Its messages use the terms of Milvus, such as
 * `collection not found[database=default][collection=posts]`. They cannot change: Milvus clients match on them, and some
 * are replies of a state machine, which may run on an older node.
 *
 * A node therefore rewords each message as it leaves for the library or the CLI: it says "table", and gives a remedy that
 * the library offers. Code that only the library reaches writes such messages itself.
 *
 * Released clients match on parts of some messages (see `rebuild.ts` and `backfill.ts` in library/migrations), so a rule
 * keeps every name in its message, and does not add "dropped", "split it" or "result size limit".
 */
import { DEFAULT_DATABASE } from '../../collections/catalog/collections.ts'

/** `reword` receives the groups of `pattern`, and returns the text that replaces the match. */
type Rule = readonly [pattern: RegExp, reword: (...groups: string[]) => string]

const TYPES: Readonly<Record<string, string>> = {
  Bool: 'a boolean',
  Double: 'a number',
  Int64: 'an integer',
  Timestamptz: 'a date',
  VarChar: 'a string',
}

/** The first rule that matches a message applies. */
const RULES: readonly Rule[] = [
  [
    /^(?:can't find collection|collection not found)\[database=(.*?)\]\[collection=(.*)\]$/s,
    (database, name) =>
      `table '${name}' does not exist${inDatabase(database)}; check the name, or create it with db.tables.create()`,
  ],
  [
    /^database not found\[database=(.*)\]$/s,
    (name) => `database '${name}' does not exist; check the name, or create it with a Milvus client`,
  ],
  [
    /^alias not found\[alias=(.*)\]$/s,
    (name) => `alias '${name}' does not exist; create it with db.tables.setAlias()`,
  ],
  [
    /^index not found\[collection=(\w*)\]\[index=(.*)\]$/s,
    (table, name) => `table '${table}' has no index '${name}'; listIndexes() shows its indexes`,
  ],
  [
    /^snapshot not found\[collection=(.*?)\]\[snapshot=(.*)\]$/s,
    (table, name) => `table '${table}' has no snapshot '${name}'; list its snapshots to check the name`,
  ],
  [
    /^restore job not found\[job=(.*)\]$/,
    (id) => `restore job ${id} does not exist; list the restore jobs to check the ID`,
  ],
  [
    /^collection not loaded\[collection=(\w*)\].*/,
    (name) => `table '${name}' is not loaded; call its load() first`,
  ],
  [/^collection already exists: (\w+)/, (name) => `a table or alias named '${name}' already exists`],
  [
    /^Privilege(\w+): permission deny to (.*); it requires the admin role$/,
    (action, user) => `${action} requires the admin role, which user '${user}' lacks`,
  ],
  [
    /^Privilege(\w+): permission deny to (.*) in the `(.*)` database(.*)$/,
    (privilege, user, database, advice) =>
      `user '${user}' lacks the privilege ${privilege}${inDatabase(database)}${advice || '; ask an administrator to grant it'}`,
  ],
  [/^(field '[^']*') \(\w+\)( has no values)/, (field, problem) => field + problem],
  [/, more than max_(?:length|capacity) (\d+)$/, (max) => `, but the limit is ${max}; shorten the value`],
  [/: send one with the request; /, () => ': pass it in the option values; '],
  [
    /' cannot compare (.+?) with (.+?)(?= \(at character)/,
    (left, right) => `' cannot compare ${TYPES[left] ?? left} with ${TYPES[right] ?? right}`,
  ],
  [/ collections\.rebuild\(\)$/, () => ' db.tables.rebuild()'],
  [
    /does not enable match (\(.*\)): create the field with enable_analyzer and enable_match$/,
    (position) =>
      `has no full-text index ${position}: use like, or the field text of a table with an analyzer`,
  ],
]

/** A quoted name or value. An apostrophe inside a word does not end it. */
const QUOTED = /"(?:[^"\\]|\\.)*"|(?<!\w)'(?:[^']|'(?=\w))*'/
/** "Collection" as a noun. A table or a field can have that name too, so the neighbouring words decide. */
const NOUN =
  /(?<=\b(?:[Tt]he|[Aa]|another|valid|no|in|replacing|loaded|keys and|IDs for|\d+) )collection(?=s?\b)|\bcollection(?= ')|^collection(?= (?!is )\w)/
const QUOTED_OR_NOUN = new RegExp(`${QUOTED.source}|${NOUN.source}`, 'g')

/** Rewords a message for the library. The names and values in it are unchanged. */
export function inLibraryWords(message: string): string {
  const rule = RULES.find(([pattern]) => pattern.test(message))
  const reworded =
    rule === undefined ? message : message.replace(rule[0], (_, ...groups: string[]) => rule[1](...groups))
  return reworded.replace(QUOTED_OR_NOUN, (match) => (match === 'collection' ? 'table' : match))
}

function inDatabase(name: string): string {
  return name === DEFAULT_DATABASE ? '' : ` in database '${name}'`
}
