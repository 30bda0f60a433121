/** Lets a released object type gain a member without breaking the objects that applications build by hand, such as test doubles. */

/**
 * Members that Holdfast always provides, so a caller uses them without a check, but that a hand-built object may omit.
 *
 * The members inherit their `?` from `Partial`. TypeScript adds `undefined` to the type of such a member, unless that type
 * mentions `void`. No value has the type `Member & void`, so that part changes nothing else.
 */
export type Added<Members> = { [Name in keyof Partial<Members>]: Members[Name] | (Members[Name] & void) }
