// The gateway, secrets and stacks of a lab.
import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { unavailable } from '../common/errors.js'
import { call } from './api-client.js'
import { SHOAL } from './binaries.js'
import type { Lab } from './lab.js'
import { type LabPlan, labSocket } from './plan.js'

type Print = (line: string) => void

const RANDOM_SECRET_BYTES = 24

/** Enables the gateway, or disables it if only the earlier plan had it. It gets no ACME account. */
export async function configureGateway(plan: LabPlan, before: LabPlan | null, print: Print): Promise<void> {
  if (!plan.gateway && !before?.gateway) return
  const verb = plan.gateway ? 'enable' : 'disable'
  await call(labSocket(plan.name), 'POST', `/shoal/gateway/${verb}`, { body: {}, timeoutMs: 120_000 })
  print(`${verb}d the gateway`)
}

/** Creates the plan's secrets that the swarm does not have. Existing ones keep their values. */
export async function createSecrets(plan: LabPlan, print: Print): Promise<void> {
  if (!plan.secrets) return
  const socket = labSocket(plan.name)
  const existing = await call<{ Spec: { Name: string } }[]>(socket, 'GET', '/secrets')
  for (const [Name, file] of Object.entries(plan.secrets)) {
    if (existing.some((secret) => secret.Spec.Name === Name)) continue
    const value = file === null ? Buffer.from(randomBytes(RANDOM_SECRET_BYTES).toString('hex')) : readFileSync(file)
    await call(socket, 'POST', '/secrets/create', { body: { Name, Data: value.toString('base64') } })
    print(`created secret ${Name}`)
  }
}

async function runStackCommand(
  args: readonly string[],
  env: object,
  stdout: 'inherit' | 'ignore',
  what: string,
): Promise<void> {
  const child = spawn(SHOAL, args, { stdio: ['ignore', stdout, 'inherit'], env: { ...process.env, ...env } })
  const [status] = (await once(child, 'exit')) as [number | null]
  if (status !== 0) throw unavailable('stackFailed', what)
}

/** Reads the plan's stack files, so that their mistakes are reported before anything starts. */
export async function checkStacks(plan: LabPlan): Promise<void> {
  for (const [name, { file, environment }] of Object.entries(plan.stacks ?? {}))
    await runStackCommand(
      ['stack', 'config', '-c', file, name],
      environment,
      'ignore',
      `stack ${name}: ${file} is invalid`,
    )
}

/** Removes the stacks that only `before` has. */
export async function removeStacks(before: LabPlan, plan: LabPlan): Promise<void> {
  for (const name of Object.keys(before.stacks ?? {}).filter((stack) => !plan.stacks?.[stack]))
    await runStackCommand([...hostFlag(plan), 'stack', 'rm', name], {}, 'inherit', `failed to remove stack ${name}`)
}

/** Deploys the plan's stacks, and waits until their services run. */
export async function deployStacks({ plan }: Lab): Promise<void> {
  for (const [name, { file, environment }] of Object.entries(plan.stacks ?? {})) {
    const failure = `failed to deploy stack ${name}; the lab stays up, and the same command deploys it again`
    await runStackCommand(
      [...hostFlag(plan), 'stack', 'deploy', '--prune', '-c', file, name],
      environment,
      'inherit',
      failure,
    )
  }
}

const hostFlag = (plan: LabPlan): string[] => ['-H', `unix://${labSocket(plan.name)}`]
