// npm run bench -- project [--mb 1000] [--files 5000]: `shoal deploy` with a large first copy, and of an unchanged project with many
// files. The command uses the daemon's Unix socket, so rsync -aHS copies locally too, followed by a flush. The copy's time is that of the
// deploy minus that of a deploy with an empty directory.
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { appendFileSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { parseArgs, promisify } from 'node:util'
import { header, image, median, peakMemory, swarm, withLab, withPackagedDaemon } from './lib.mjs'

const { values } = parseArgs({
  options: { mb: { type: 'string', default: '1000' }, files: { type: 'string', default: '5000' } },
})
const [mb, files] = [values.mb, values.files].map(Number)
if (![mb, files].every((n) => Number.isInteger(n) && n > 0))
  throw new Error('--mb and --files need positive whole numbers')
const UNCHANGED_ROUNDS = 3
const run = promisify(execFile)

async function seconds(fn) {
  const begun = performance.now()
  await fn()
  return (performance.now() - begun) / 1000
}

async function measure(lab, shoal) {
  const [host] = lab.plan.hosts
  await swarm(lab)
  const web = await image(lab, host)
  const flush = () => run('sync', ['-f', lab.plan.dir])

  /** Creates a project that mounts ./data, and returns that directory. */
  const project = (name, mode) => {
    const data = join(lab.plan.dir, name, 'data')
    mkdirSync(data, { recursive: true })
    const app = {
      image: web,
      restart: 'always',
      volumes: [`./data:/data:${mode}`],
      deploy: { update_config: { monitor: '100ms' } },
    }
    writeFileSync(join(dirname(data), 'compose.yaml'), JSON.stringify({ services: { app } }))
    return data
  }

  /** Deploys under GNU time, which reports the command's peak memory. */
  const deploy = async (data) => {
    const report = join(lab.plan.dir, 'time')
    const args = ['-f', '%e %M', '-o', report, shoal, '-H', `unix://${host.socket}`, 'deploy', '--data', 'copy']
    const { stderr } = await run('/usr/bin/time', args, { cwd: dirname(data) })
    const [elapsed, kibibytes] = readFileSync(report, 'utf8').split(' ').map(Number)
    return { seconds: elapsed, megabytes: (kibibytes * 1024) / 1e6, hasSent: /Sending|Copying/.test(stderr) }
  }

  await deploy(project('warmup', 'rw'))
  const empty = await deploy(project('empty', 'rw'))
  console.log(`an empty directory: deploy ${empty.seconds} s; command at most ${empty.megabytes.toFixed(0)} MB`)

  for (const size of new Set([Math.ceil(mb / 4), mb])) {
    const data = project(`large${size}`, 'rw')
    for (let i = 0; i < size; i++) appendFileSync(join(data, 'table'), randomBytes(1e6))
    await flush()
    const rsync = await seconds(() => run('rsync', ['-aHS', `${data}/`, `${data}.rsync`]).then(flush))
    rmSync(`${data}.rsync`, { recursive: true })
    await flush()
    const { result, megabytes } = await peakMemory({ lab, host }, () => deploy(data))
    const copy = result.seconds - empty.seconds
    console.log(
      `${size} MB: deploy ${result.seconds} s, of which the copy ${copy.toFixed(1)} s; rsync ${rsync.toFixed(1)} s (${(copy / rsync).toFixed(2)} times); ` +
        `command at most ${result.megabytes.toFixed(0)} MB, daemon ${megabytes.toFixed(0)} MB`,
    )
  }

  for (const mode of ['ro', 'rw']) {
    const data = project(`small${mode}`, mode)
    for (let i = 0; i < 50; i++) mkdirSync(join(data, String(i)))
    for (let i = 0; i < files; i++) writeFileSync(join(data, String(i % 50), String(i)), randomBytes(2000))
    const first = await deploy(data)
    const rounds = []
    for (let i = 0; i < UNCHANGED_ROUNDS; i++) rounds.push(await deploy(data))
    assert.ok(first.hasSent && !rounds.some((round) => round.hasSent), 'only the first deploy may send files')
    console.log(
      `${files} files of 2 kB, ${mode}: first deploy ${first.seconds} s; unchanged ${median(rounds.map((round) => round.seconds))} s, with nothing sent`,
    )
  }
}

header('shoal deploy')
await withPackagedDaemon((engine) =>
  withLab({ name: 'bproject', subnet: '10.82.26', engine }, (lab) => measure(lab, join(dirname(engine), 'shoal'))),
)
