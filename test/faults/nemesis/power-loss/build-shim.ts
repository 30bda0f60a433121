/** Builds the preloaded library that journals a process's unsynced writes. */
import { fileURLToPath } from 'node:url'
import { compileC, compilerMissing } from '../compile-c.ts'

const SOURCE = fileURLToPath(new URL('shim.c', import.meta.url))

/** Returns why power loss cannot be simulated on this host, or null if it can. */
export async function powerLossUnavailable(): Promise<string | null> {
  return process.platform === 'linux' ? compilerMissing() : 'simulating power loss needs Linux'
}

export function buildShim(): Promise<string> {
  return compileC(SOURCE, 'library')
}
