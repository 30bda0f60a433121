/** Types of process-settings.js. */

export declare const ALLOCATOR: Readonly<Record<string, string>>
export declare const YOUNG_SPACE: string
