// npm run soak -- compose-config [PROJECTS] [--seed N] [--compose PROGRAM]
// Compares the loader with `docker compose config` on generated projects. See docs/internals/compose.md.
import { spawnSync } from 'node:child_process'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { isDeepStrictEqual, parseArgs } from 'node:util'
import { parse } from 'yaml'
import { ShoalError } from '../../../src/common/errors.js'
import { projectYaml } from '../../../src/compose/index.js'
import { PLUGIN_CONFIG } from '../../support/docker-clients.js'
import { run } from '../../support/run.js'
import { soakSeed } from '../../support/seed.js'
import { findPrograms } from '../../support/skip.js'
import { type Case, lay } from '../cases.js'
import { loadCase, ROOT } from '../support.js'
import { DELIBERATE, type Difference } from './deliberate.js'
import { generateCase } from './generator.js'

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { seed: { type: 'string' }, compose: { type: 'string' } },
})
const count = Number(positionals[0] ?? (values.seed ? 1 : 5000))
if (!Number.isInteger(count) || count < 1) throw new Error(`invalid number of projects "${positionals[0]}"`)

const compose = values.compose ?? findCompose()

/** Debian's older versions read files differently. The build of conda-forge reports the version "dev". */
function findCompose(): string {
  const isCurrent = (path: string): boolean => {
    const { status, stdout } = spawnSync(path, ['version', '--short'], { encoding: 'utf8' })
    return status === 0 && !/^v?[1-4]\./.test(stdout)
  }
  const found = [...findPrograms('docker-compose'), join(PLUGIN_CONFIG, 'cli-plugins/docker-compose')].find(isCurrent)
  if (!found) throw new Error('docker-compose 5 is not installed: install it from conda-forge, or use --compose')
  return found
}

/** Returns Compose's normal form of the service app, or null if it refuses the project. */
async function dockerConfig(project: Case, directory: string): Promise<unknown> {
  const env = {
    PATH: process.env.PATH,
    HOME: '/home/user',
    PWD: directory,
    DOCKER_HOST: `unix://${directory}/none`,
    ...project.env,
  }
  const { status, stdout } = await run(compose, ['config', 'app'], { cwd: directory, env })
  return status === 0 ? parse(stdout) : null
}

/** Returns Shoal's normal form, or the message with which it refuses the project. */
function shoalConfig(project: Case): unknown {
  try {
    return parse(projectYaml(loadCase(project, ['app'])))
  } catch (error) {
    if (error instanceof ShoalError) return error.message
    throw error
  }
}

const isObject = (value: unknown): value is Record<string, unknown> => typeof value === 'object' && value !== null

function* differences({ path, docker, shoal }: Difference): Iterable<Difference> {
  if (isDeepStrictEqual(docker, shoal)) return
  if (!isObject(docker) || !isObject(shoal) || docker.length !== shoal.length)
    return yield { path, docker: path === '' ? 'accepted' : docker, shoal }
  for (const key of Object.keys({ ...docker, ...shoal }))
    yield* differences({ path: `${path}/${key}`, docker: docker[key], shoal: shoal[key] })
}

const totals = new Map<string, number>()
const add = (key: string): void => void totals.set(key, (totals.get(key) ?? 0) + 1)
const first = soakSeed(values.seed)
for (let seed = first; seed < first + count; seed++) {
  const project = generateCase(seed)
  const directory = lay(project, ROOT)
  const docker = await dockerConfig(project, directory)
  const shoal = shoalConfig(project)
  add(docker ? 'compared' : isObject(shoal) ? 'refused only by Compose' : 'refused by both')
  let hasFailed = false
  for (const difference of docker ? differences({ path: '', docker, shoal }) : []) {
    const reason = Object.keys(DELIBERATE).find((key) => DELIBERATE[key]!(difference, project))
    add(reason ? `deliberate: ${reason}` : 'unexpected differences')
    if (!reason) console.log(`${directory} ${JSON.stringify(difference)}`)
    hasFailed ||= !reason
  }
  if (!hasFailed) rmSync(directory, { recursive: true })
}
for (const [key, total] of [...totals].sort()) console.log(`${String(total).padStart(6)} ${key}`)
if (totals.has('unexpected differences') || !totals.has('compared')) process.exitCode = 1
