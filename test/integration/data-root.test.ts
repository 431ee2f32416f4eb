// A data root that an earlier release left opens whole in today's daemon: now, and when its certificates have long run out.
import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import test from 'ava'
import { requireBtrfs } from '../support/btrfs.js'
import { requireProgram } from '../support/skip.js'
import { KEPT_LAB, knownOf } from './data-root.js'
import { BACKUP_TARGET, checkProject, PROJECT_FILE, type ProjectState } from './data-root-project.js'
import { clock, docker, type Lab, type LabHost, lab, ok, SHOALD, tasks, until } from './support.js'

const YEAR_MS = 365 * 24 * 3600 * 1000
/** How long the host of a project has been off when it starts again. */
const STOPPED_MS = 60_000
const SHOAL = join(dirname(SHOALD), 'shoal')
const kept = readdirSync('test/data').filter((name) => /^data-root-.*\.tar\.gz$/.test(name))

let l: Lab
let h: LabHost
let dir: string

test.before(async () => {
  l = await lab(KEPT_LAB.name, KEPT_LAB.subnet, 1, 0)
  h = l.plan.hosts[0] as LabHost
  dir = mkdtempSync(join(tmpdir(), 'data-root-'))
  const preload = join(dir, 'clock-jump.so')
  execFileSync('cc', ['-O2', '-shared', '-fPIC', '-o', preload, 'test/integration/native/clock-jump.c'])
  process.env.LD_PRELOAD = preload
})
test.after.always(async () => {
  delete process.env.LD_PRELOAD
  await l?.down()
  rmSync(dir, { recursive: true, force: true })
})

/** The daemon with the unpacked data root, its wall clock so far ahead. Returns the data root's project, if it has one. */
async function open(file: string, aheadMs: number): Promise<ProjectState | null> {
  await l.kill(h)
  const projectFile = join(dirname(h.dataRoot), PROJECT_FILE)
  for (const path of [projectFile, h.dataRoot, join(dirname(h.dataRoot), BACKUP_TARGET)])
    rmSync(path, { recursive: true, force: true })
  execFileSync('tar', [
    '-C',
    dirname(h.dataRoot),
    '--numeric-owner',
    '--xattrs',
    '--xattrs-include=*',
    '-xzf',
    join('test/data', file),
  ])
  const project = existsSync(projectFile) ? (JSON.parse(readFileSync(projectFile, 'utf8')) as ProjectState) : null
  if (project) {
    requireBtrfs()
    requireProgram('restic')
  }
  const offsetMs = aheadMs + (project ? project.recordedMs + STOPPED_MS - clock.now() : 0)
  const ns = Buffer.alloc(8)
  ns.writeBigInt64LE(BigInt(Math.round(offsetMs)) * 1_000_000n)
  writeFileSync(join(dirname(h.socket), 'clock'), ns)
  await l.start(h)
  return project
}

for (const file of kept)
  for (const years of file === kept[0] ? [0, 3] : [0])
    test.serial(`${file} opens whole, ${years} years later`, async (t) => {
      t.timeout(240_000)
      const project = await open(file, years * YEAR_MS)
      const place = dirname(h.dataRoot)
      const known = JSON.parse(readFileSync(join(place, 'known.json'), 'utf8')) as Record<string, unknown>
      await until('the manager answers', 60, () => ok(h, 'node', 'ls', '-q'))
      t.deepEqual(await knownOf(h), known)

      const image = `${l.plan.registry}/tiny`
      t.is(await ok(h, 'logs', 'said'), 'kept in a log')
      t.is(await ok(h, 'inspect', '-f', '{{.State.Status}} {{.State.ExitCode}}', 'said'), 'exited 3')
      t.is(await ok(h, 'inspect', '-f', '{{.State.Status}} {{.HostConfig.Memory}}', 'fresh'), 'created 67108864')
      t.regex((await docker(h, ['cp', 'fresh:/data/layer', '-'])).stdout, /kept in a layer/)
      // The host's registry is a new one, and gets the image from here.
      await ok(h, 'push', `${image}:1`)
      if (process.arch !== 'x64') return // the program in the images is not for this machine
      const state = (name: string): Promise<string> => ok(h, 'inspect', '-f', '{{.State.Status}}', name)
      for (const name of ['always', 'joined']) t.is(await state(name), 'running', name)
      t.is(await state('stopped'), 'exited')
      t.regex(await ok(h, 'logs', 'always'), /kept in a volume/)
      // The task of before may still be about to be replaced.
      const service = (): Promise<unknown> =>
        until('the service has its secret and its config', 60, async () => {
          const [task] = (await tasks(h, 'svc')).filter(
            (x) => x.Status.State === 'running' && x.DesiredState === 'running',
          )
          const id = task?.Status.ContainerStatus?.ContainerID
          return id && (await ok(h, 'logs', id)) === 'kept in a secret\nkept in a config'
        })
      await service()
      if (project) await checkProject(t, SHOAL, h, project)

      await ok(h, 'swarm', 'leave', '--force')
      const restore = [
        '-H',
        `unix://${h.socket}`,
        'swarm',
        'restore',
        '--advertise-addr',
        h.address,
        join(place, 'backup'),
      ]
      const r = spawnSync(SHOAL, restore, { encoding: 'utf8', timeout: 60_000 })
      t.is(r.status, 0, r.stderr)
      await service()
    })
