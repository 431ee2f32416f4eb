// The images, secrets and stacks of a lab.
import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createReadStream, readFileSync } from 'node:fs'
import { Readable } from 'node:stream'
import type { ApiError, EngineClient } from '../common/api/engine-client.js'
import { notFound, unavailable } from '../common/errors.js'
import { call } from './api-client.js'
import { SHOAL } from './binaries.js'
import type { Lab } from './lab.js'
import { type LabHost, type LabPlan, labSocket } from './plan.js'
import { settleAll } from './wait.js'
import { WEB_IMAGE, webArchive } from './web-image.js'

type Print = (line: string) => void
/** The engine of the machine. It is only asked if an image is given by its name. */
export type SourceEngine = () => Promise<EngineClient>

const LOAD_TIMEOUT_MS = 30 * 60_000
const RANDOM_SECRET_BYTES = 24

/** Archives have absolute paths, which no image name is. */
const isArchive = (image: string): boolean => image.startsWith('/')

/** Whether a text has the form of an archive's path, and not of an image's name. */
export const looksLikeFile = (text: string): boolean => /^\.{0,2}\/|\.(tar|tgz|tar\.\w+)$/.test(text)

const imageIdOn = (host: LabHost, name: string): Promise<string | null> =>
  call<{ Id: string }>(host.socket, 'GET', `/images/${encodeURI(name)}/json`).then(
    (image) => image.Id,
    () => null,
  )

/**
 * The named images that have to be copied to `host`, or to a new lab: those that it lacks, or has in another version.
 * @throws notFound if one is on neither side
 */
export async function imagesToCopy(
  images: readonly string[],
  source: SourceEngine,
  host: LabHost | null,
): Promise<string[]> {
  const names: string[] = []
  for (const name of images.filter((image) => !isArchive(image))) {
    const loaded = host && (await imageIdOn(host, name))
    const engine = await source()
    try {
      if ((await engine.get<{ Id: string }>(`/images/${name}/json`)).Id !== loaded) names.push(name)
    } catch (e) {
      if (loaded) continue
      const why =
        (e as ApiError).status === 404 ? `the engine at ${engine.host} does not have it` : (e as Error).message
      throw notFound(
        'noSuchImage',
        `cannot load image ${name}: ${why}\nBuild or pull it first, choose its engine with DOCKER_HOST, or give an archive from "shoal save"`,
      )
    }
  }
  return names
}

async function loadArchive(host: LabHost, what: string, stream: Readable): Promise<void> {
  const failed = new Promise<never>((_, reject) => stream.on('error', reject))
  const loaded = call(host.socket, 'POST', '/images/load?quiet=1', { stream, timeoutMs: LOAD_TIMEOUT_MS })
  await Promise.race([loaded, failed]).catch((e: Error) => {
    throw unavailable('loadFailed', `failed to load ${what}: ${e.message}`)
  })
}

/** Loads the demonstration's web image into each of these hosts that has no image of its name. */
export async function loadWebImage(hosts: readonly LabHost[]): Promise<void> {
  const archive = await webArchive()
  await settleAll(
    hosts.map(async (host) => {
      if (await imageIdOn(host, WEB_IMAGE)) return
      await loadArchive(host, `${WEB_IMAGE} on ${host.name}`, Readable.from(archive))
    }),
  )
}

/** Loads archives, and images of the machine's engine, into a host. The other nodes of its swarm fetch them from there. */
export async function loadImages(
  host: LabHost,
  images: readonly string[],
  source: SourceEngine,
  print: Print,
): Promise<void> {
  const load = async (what: string, stream: Readable): Promise<void> => {
    await loadArchive(host, what, stream)
    print(`loaded ${what} on ${host.name}`)
  }
  for (const file of images.filter(isArchive)) await load(file, createReadStream(file))
  const names = await imagesToCopy(images, source, host)
  for (const name of images.filter((i) => !isArchive(i) && !names.includes(i)))
    print(`${host.name} has ${name} already`)
  // One archive has common layers once.
  if (names.length > 0)
    await load(names.join(', '), await (await source()).stream('GET', '/images/get', { query: { names } }))
}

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
