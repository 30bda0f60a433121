/**
 * Finds ports for nodes that must restart on the same ports.
 *
 * A port that the OS assigns lies in the ephemeral range, so any outgoing connection could take it while the
 * node is down. These ports lie below that range. A process holds the UDP port of the same number until it exits, so
 * that another demo or drill does not pick the port of a node that is down.
 */
import assert from 'node:assert/strict'
import { randomInt } from 'node:crypto'
import { createSocket } from 'node:dgram'
import { createServer } from 'node:net'

const LOWEST = 15_000
/** Just below Linux's default ephemeral range (net.ipv4.ip_local_port_range). */
const HIGHEST = 32_767
const TRIES_MAX = 1_000

export async function takeFreePorts(count: number): Promise<readonly number[]> {
  const ports: number[] = []
  for (let tries = 0; ports.length < count; tries++) {
    assert(tries < TRIES_MAX, 'no free ports')
    const port = randomInt(LOWEST, HIGHEST + 1)
    if ((await reserve(port)) && (await isFree(port))) ports.push(port)
  }
  return ports
}

function reserve(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = createSocket('udp4').unref()
    socket.once('error', () => socket.close(() => resolve(false)))
    socket.bind(port, '127.0.0.1', () => resolve(true))
  })
}

export function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer()
    server.once('error', () => resolve(false))
    server.listen(port, '127.0.0.1', () => server.close(() => resolve(true)))
  })
}
