/** The options with which a typed handle generates and validates values. Part of the public API: see docs/guide/tables.md. */

/** The part of the Standard Schema interface that a handle uses. Zod and Valibot implement it. */
export type Validator<Input = unknown, Output = Input> = {
  readonly '~standard': {
    readonly validate: (value: unknown) => unknown
    readonly types?: { readonly input: Input; readonly output: Output } | undefined
  }
}

/** The node does not store these options, so they apply only to the writes of the `Database` that has declared them. */
export type RuleOptions = {
  /** Sets each field in every insert, upsert and update that omits it: `{ updatedAt: () => new Date() }`. */
  readonly onUpdate?: Readonly<Record<string, () => unknown>>
  /**
   * The allowed strings or a synchronous validator for each field: `{ status: ['open', 'paid'], email: z.email() }`. A write stores the
   * validator's output, and is refused unless that output would pass the validator unchanged. Nulls and reads are not validated.
   */
  readonly validate?: Readonly<Record<string, readonly string[] | Validator>>
}
