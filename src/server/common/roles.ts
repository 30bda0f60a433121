/** The roles that a node can have. */

export const ROLES = ['control', 'data', 'gateway'] as const

export type Role = (typeof ROLES)[number]
