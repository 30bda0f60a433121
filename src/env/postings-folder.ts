/** The folder in which a node keeps its text indexes. They are derived data, so nothing is synced. All calls block, and may throw. */
export type PostingsFolder = {
  /** Identifies the runtime's Unicode and ICU data, on which the analyzers depend. */
  readonly unicodeVersion: string
  /** 'low' forbids writes. 'full' means that stored data needs the space of the existing files too. */
  readonly space: () => 'ample' | 'low' | 'full'
  /** May include other kinds of files. */
  readonly names: () => readonly string[]
  /** Fills `into`. */
  readonly read: (name: string, into: Uint8Array, position: number) => void
  /** Creates the file if it is missing. */
  readonly append: (name: string, bytes: Uint8Array) => void
  /** Replaces any file named `to`. */
  readonly rename: (from: string, to: string) => void
  /** Ignores a missing file. */
  readonly remove: (name: string) => void
}
