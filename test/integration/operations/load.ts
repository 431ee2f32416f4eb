import { spawn } from 'node:child_process'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { netnsPath } from '../../../src/lab/kernel.js'
import type { ClientEvent } from './client.js'
import type { Observations } from './observations.js'
import type { Site } from './site.js'

const CLIENT = fileURLToPath(new URL('client.js', import.meta.url))

/** Starts the clients, and records what they see. Returns the function that stops them. */
export function startLoad(site: Site, observations: Observations): () => void {
  const command = [process.execPath, CLIENT, site.ca.file('roots.pem'), JSON.stringify(site.endpoints)]
  const child = spawn('nsenter', [`--net=${netnsPath(site.lab.plan.switchNetns)}`, ...command], {
    stdio: ['pipe', 'pipe', 'inherit'],
  })
  createInterface({ input: child.stdout }).on('line', (line) => {
    const event = JSON.parse(line) as ClientEvent
    if ('write' in event) observations.writes.push(event.write)
    else observations.reads.push(event.read)
  })
  return () => void child.stdin.end()
}
