/** Types of process-settings.js. */

export const ALLOCATOR: Readonly<Record<string, string>>
export const YOUNG_SPACE: string
