import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { type LabHost, SHOAL } from '../../src/lab/index.js'

export interface DashboardProcess {
  /** With the token. */
  readonly link: string
  stop(): Promise<void>
}

/** Runs `shoal dashboard` for a host of a lab. */
export async function spawnDashboard(host: LabHost): Promise<DashboardProcess> {
  const child = spawn(SHOAL, ['-H', `unix://${host.socket}`, 'dashboard'], { stdio: ['ignore', 'pipe', 'inherit'] })
  const exited = once(child, 'exit')
  const stop = async (): Promise<void> => {
    child.kill()
    await exited
  }
  for await (const link of createInterface(child.stdout)) return { link, stop }
  throw new Error('shoal dashboard has ended without a link')
}
