// npm run soak -- projects [--first-deploy] [NAME...]: deploys the Compose projects of the reference data four times each, with stand-in
// programs, and compares every mount with what it would contain on one host. Then each gets a standby, and the forecast has
// to promise that it survives any host. One project may be refused; none may be wrong. Last, each gets `protect --rehearse` and a
// release that fails only in production, which has to end as that command has said. Fourteen have to be undone with their data.
// With --first-deploy, each is only deployed once.
import assert from 'node:assert/strict'
import { cpSync, mkdtempSync, readFileSync, rmSync, utimesSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { parseArgs } from 'node:util'
import { pack } from 'tar-stream'
import type { ChecklistJson } from '../../src/common/api/checklist.js'
import type { Project } from '../../src/compose/index.js'
import { shellWords } from '../../src/compose/short-forms.js'
import { SHOAL } from '../../src/lab/index.js'
import { run } from '../support/run.js'
import { sharedDir } from '../support/shared.js'
import { type Listing, listFiles, OneHostModel } from './projects/one-host-model.js'
import { badRelease, IMAGE_VOLUME, standIns } from './projects/stand-ins.js'
import { call, lab, ok, type Result, SHOALD, swarm, tasks, until } from './support.js'

const REFUSED_MAX = 1
/** How many projects may lack the undo with their data, each for a reason that `protect` has named. */
const NOT_UNDONE_MAX = 1
/** The rows of `shoal check` whose results each project's line has. */
const REPORTED_CHECKS: readonly string[] = ['failover', 'updates']
const BAD_TAG = '2'
const UNDONE = 'undone with its data'
const COMMAND_TIMEOUT_MS = 900_000

const reference = sharedDir('real', 'compose-files')
assert.ok(reference, 'the reference data real/compose-files is missing: set SHOAL_SHARED')
const rows = readFileSync(join(reference, 'sources.tsv'), 'utf8').trim().split('\n').slice(1)
const filesByProject = new Map(rows.map((row) => row.split('\t')).map(([name, files]) => [name!, files!.split(' ')]))
const { values, positionals } = parseArgs({ options: { 'first-deploy': { type: 'boolean' } }, allowPositionals: true })
const names = positionals.length > 0 ? positionals : [...filesByProject.keys()]
for (const name of names)
  assert.ok(filesByProject.has(name), `no project ${name}: use ${[...filesByProject.keys()].join(', ')}`)

const l = await lab('projects', '10.92.184', 3, 0, [], SHOALD, undefined, true)
const m1 = l.host('m1')
// A path in /tmp would count as the system's.
const scratch = mkdtempSync('/var/tmp/shoal-projects-')

/** Runs a command in a project's directory. */
function shoal(name: string, args: readonly string[], release = 1): Promise<Result> {
  const client = join(scratch, name, 'client')
  const env = {
    PATH: process.env.PATH,
    HOME: join(client, 'home'),
    DOCKER_HOST: `unix://${m1.socket}`,
    SOAK_RELEASE: String(release),
  }
  return run(SHOAL, args, { cwd: join(client, name), env, timeout: COMMAND_TIMEOUT_MS })
}

function output({ status, stdout, stderr }: Result): string {
  if (status !== 0) throw new Error(`status ${status}: ${stderr.trim().split('\n').slice(-5).join('\n')}`)
  return stdout
}

/** The root directories of a service's containers. Reading through them costs far less than an exec. */
async function rootsOf(service: string): Promise<string[]> {
  const wanted = (await tasks(m1, service)).filter((task) => task.DesiredState === 'running')
  assert.ok(wanted.length > 0 && wanted.every((task) => task.Status.State === 'running'), `${service} does not run`)
  return wanted.map((task) => `/proc/${task.Status.ContainerStatus!.PID}/root`).sort()
}

/** The files that a job's latest task has printed. */
async function printedBy(service: string): Promise<Listing> {
  const all = (await tasks(m1, service)) as unknown as { ID: string; CreatedAt: string }[]
  const [latest] = all.sort((a, b) => Date.parse(b.CreatedAt) - Date.parse(a.CreatedAt))
  const log = await ok(m1, 'service', 'logs', '--raw', latest!.ID)
  return Object.fromEntries([...log.matchAll(/^(\w{32}) {2}(.+)$/gm)].map(([, sum, path]) => [path!, sum!]))
}

/** Deploys a project four times, and returns its line of the report. */
async function soak(name: string, images: { image: string; databaseImage: string }): Promise<string> {
  const client = join(scratch, name, 'client')
  cpSync(join(reference!, name), join(client, name), { recursive: true })
  const flags = ['-p', name, ...filesByProject.get(name)!.flatMap((file) => ['-f', file])]
  const project = JSON.parse(output(await shoal(name, ['compose', ...flags, 'config', '--format', 'json']))) as Project
  const programs = standIns(project, { ...images, client, system: join(scratch, name, 'system') })
  const { override, mounts, jobs } = programs
  writeFileSync(join(client, name, 'stand-ins.yaml'), override)
  const model = new OneHostModel(mounts, { client, model: join(scratch, name, 'model') })
  // The project's installer would create them.
  for (const volume of Object.values(project.volumes ?? {}))
    if (volume.external) await call(m1.socket, 'POST', '/volumes/create', { body: { Name: volume.name } })
  const services = Object.keys(project.services).filter((service) => !jobs.has(service))
  const deploy = (release: number): Promise<Result> =>
    shoal(name, ['deploy', ...flags, '-f', 'stand-ins.yaml'], release)

  const check = async (step: string, { withJobs = false } = {}): Promise<string[]> => {
    const compare = (service: string, actual: Listing): void => {
      const where = `${service} after ${step}`
      assert.deepEqual({ [where]: actual }, { [where]: model.expected(service) })
    }
    const roots: string[] = []
    for (const service of services)
      for (const root of await rootsOf(`${name}_${service}`)) {
        const own = mounts.filter((mount) => mount.service === service)
        compare(service, Object.assign({}, ...own.map(({ target }) => listFiles(root + target, target))))
        roots.push(root)
      }
    for (const job of withJobs ? jobs : []) compare(job, await printedBy(`${name}_${job}`))
    return roots
  }

  const first = await deploy(1)
  const refusal = first.stderr.split('\n').find((line) => !/^WARN/i.test(line) && /\.ya?ml:\d+/.test(line))
  if (first.status !== 0 && refusal) return `refused: ${refusal}`
  output(first)
  await check('the first deploy', { withJobs: true })
  if (values['first-deploy']) return `works: ${services.length + jobs.size} services`

  model.editProject('# second deploy\n')
  output(await deploy(1))
  const before = await check('a deploy of edited files')

  for (const mount of mounts.filter(({ service }) => !jobs.has(service))) {
    const [root] = await rootsOf(`${name}_${mount.service}`)
    if (mount.isWritable) model.write(mount, root!)
    else assert.throws(() => utimesSync(root + mount.target, 0, 0), { code: 'EROFS' })
  }
  output(await deploy(1))
  assert.deepEqual(await check('writes and an unchanged deploy'), before, 'an unchanged deploy has replaced tasks')

  model.editProject('# fourth deploy\n')
  // Edits beside data need a choice, and the model keeps the cluster's files.
  const refused = await shoal(name, ['deploy', ...flags, '-f', 'stand-ins.yaml', '--dry-run'], 2)
  const keep = /"shoal protect (--keep [^"]+)"/.exec(refused.stderr)?.[1]
  if (keep) output(await shoal(name, ['protect', ...flags, '-f', 'stand-ins.yaml', ...shellWords(keep)!]))
  output(await deploy(2))
  const replaced = await check('a new release', { withJobs: true })
  assert.ok(!replaced.some((root) => before.includes(root)), 'a new release has kept a task')

  const protect = async (...settings: string[]): Promise<string> =>
    output(await shoal(name, ['protect', ...flags, '-f', 'stand-ins.yaml', ...settings]))
  const imports = [...first.stdout.matchAll(/^Mount \S+ (\/[^:]+):.* {2}path on /gm)].map(([, path]) => path!)
  const outermost = new Set(imports.filter((path) => !imports.some((other) => path.startsWith(`${other}/`))))
  for (const [key, { external }] of Object.entries(project.volumes ?? {}))
    if (external && first.stdout.includes(` ${key}:`)) outermost.add(key)
  await protect('--standby', '--size', '512M', ...[...outermost].flatMap((path) => ['--import', path]))
  const forecast = output(await deploy(2)).match(/^If .* fails: .*(\n {2}.*)*/gm) ?? []
  await check('the standby')
  assert.ok(forecast.length > 0, 'the deploy has printed no forecast')
  const obstacles = forecast.filter((lines) => !/ fails: stack \S+ (keeps serving|returns after)/.test(lines))
  const summary = `${services.length + jobs.size} services, ${mounts.length} mounts, ${outermost.size} imports`
  if (obstacles.length > 0) return `FAILED: ${summary}\n${obstacles.join('\n')}`

  const assessment = await protect('--rehearse')
  output(await deploy(2))
  const { Checks } = JSON.parse((await shoal(name, ['check', '--json', name])).stdout) as ChecklistJson
  const rows = Checks.filter(({ ID }) => REPORTED_CHECKS.includes(ID)).map(({ ID, Result }) => `${ID} ${Result}`)
  writeFileSync(join(client, name, 'bad-release.yaml'), badRelease(project, programs, { ...images, tag: BAD_TAG }))
  const failed = await shoal(name, ['deploy', ...flags, '-f', 'stand-ins.yaml', '-f', 'bad-release.yaml'], 2)
  const { result, keepsData } = resultOfBadRelease(assessment, failed)
  if (keepsData) await check('a release that fails in production')
  return `works: ${summary}; check: ${rows.join(', ')}; ${result}`
}

/** Compares the end of a bad release with what `protect` has printed. `keepsData` says whether the data has to be as before. */
function resultOfBadRelease(
  assessment: string,
  { status, stdout, stderr }: Result,
): { result: string; keepsData: boolean } {
  const said = stdout + stderr
  const expect = (text: string): void => assert.ok(said.includes(text), `expected "${text}" in:\n${said.slice(-2000)}`)
  assert.equal(status, 1, 'the bad release has not failed')
  const [, headline, reason = ''] = /^Updates (can.*)(?:\n {2}(.*))?/m.exec(assessment) ?? []
  assert.ok(headline, 'protect has not said what protects the updates')
  const lacksCopy = headline.startsWith('cannot be rehearsed on a copy')
  if (headline.startsWith('cannot') && !lacksCopy) {
    expect(`not rehearsed: ${reason}`)
    return { result: `not rehearsed, since ${reason}`, keepsData: true }
  }
  expect(lacksCopy ? 'Update production without a rehearsal on a copy' : 'has passed on the copy')
  const [, obstacle] = /rolls back only the services, since (.*)/.exec(assessment) ?? []
  expect(obstacle ? `The data was not restored, since ${obstacle}` : 'The data is as before the deploy')
  return {
    result: obstacle ? `not undone, since ${obstacle}` : `${lacksCopy ? 'without a copy, ' : ''}${UNDONE}`,
    keepsData: !obstacle,
  }
}

/** Pushes an image with only busybox, which fills no volume. The manager has to read it from the registry. */
async function pushStandIn(name: string, changes: string, tag = '1'): Promise<string> {
  const repo = `${l.plan.registry}/${name}:${tag}`
  const tar = pack()
  tar.entry({ name: 'bin/busybox', mode: 0o755 }, readFileSync('/bin/busybox'))
  for (const applet of ['true', 'md5sum']) tar.entry({ name: `bin/${applet}`, type: 'symlink', linkname: 'busybox' })
  tar.finalize()
  await call(m1.socket, 'POST', `/images/create?${new URLSearchParams({ fromSrc: '-', repo, changes })}`, {
    stream: Readable.from(tar),
  })
  await ok(m1, 'push', repo)
  await ok(m1, 'rmi', repo)
  return repo
}

try {
  await swarm(l)
  const image = await pushStandIn('app', 'ENV PATH=/bin')
  const databaseImage = await pushStandIn('database', `VOLUME ${IMAGE_VOLUME}`)
  await pushStandIn('app', 'ENV PATH=/bin', BAD_TAG)
  await pushStandIn('database', `VOLUME ${IMAGE_VOLUME}`, BAD_TAG)
  const results: string[] = []
  for (const name of names) {
    results.push(await soak(name, { image, databaseImage }).catch((error: Error) => `FAILED: ${error.message}`))
    console.log(`${name.padEnd(10)} ${results.at(-1)}`)
    await shoal(name, ['stack', 'rm', '--volumes', name])
    await until('its ports are free', 300, async () => (await call<object[]>(m1.socket, 'GET', '/tasks')).length === 0)
  }
  const count = (result: string): number => results.filter((line) => line.startsWith(result)).length
  const undone = results.filter((line) => line.endsWith(UNDONE)).length
  console.log(
    `${count('works')} work, ${count('refused')} refused, ${count('FAILED')} failed; ${undone} undone with their data`,
  )
  const lacksUndo = !values['first-deploy'] && results.length - undone > NOT_UNDONE_MAX
  if (count('FAILED') > 0 || count('refused') > REFUSED_MAX || lacksUndo) process.exitCode = 1
} finally {
  await l.down()
  rmSync(scratch, { recursive: true, force: true })
}
