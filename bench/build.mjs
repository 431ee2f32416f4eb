// npm run bench -- build [N] [CASE...]: images built by docker's own client with buildx, ours and dockerd in turn.
// DOCKER_CONFIG names a folder with the plugin, DOCKERD an engine that is not where the system has it.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { timedBuild } from './build/small-client.mjs'
import { cpuSeconds, docker, header, image, median, row, timed, withEngines } from './lib.mjs'

const n = Number(process.argv[2] ?? 5)
const wanted = process.argv.slice(3)
const FILES = 20_000
const FILES_IN_FOLDER = 100

process.env.DOCKER_BUILDKIT = '1'
const dir = mkdtempSync(join(tmpdir(), 'shoal-bench-build-'))

/** A folder with these files. */
function folder(name, files) {
  const root = join(dir, name)
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(join(root, path, '..'), { recursive: true })
    writeFileSync(join(root, path), text)
  }
  return root
}

/** Five stages that need nothing of each other, and five that each take the files of one and stand on the one before. */
function tenStages() {
  const lines = ['ARG BASE']
  for (let i = 0; i < 5; i++)
    lines.push(`FROM $BASE AS part${i}`, 'ARG RUN', `WORKDIR /part${i}`, `RUN echo "$RUN" > a`, `RUN cat a a > b`)
  for (let i = 0; i < 5; i++)
    lines.push(
      `FROM ${i === 0 ? '$BASE' : `all${i - 1}`} AS all${i}`,
      `COPY --from=part${i} /part${i} /part${i}`,
      `RUN cat /part${i}/b >> /all`,
    )
  return `${lines.join('\n')}\n`
}

const manyFiles = Object.fromEntries(
  Array.from({ length: FILES }, (_, i) => [
    `src/d${Math.floor(i / FILES_IN_FOLDER)}/f${i}`,
    `file ${i}\n`.repeat(1 + (i % 50)),
  ]),
)

const stages = folder('stages', { Dockerfile: tenStages() })
const many = folder('many', { Dockerfile: 'ARG BASE\nFROM $BASE\nCOPY . /app/\n', ...manyFiles })
// busybox's `head` takes longer for this than either engine for everything else.
const large = folder('large', {
  Dockerfile: 'ARG BASE\nFROM $BASE\nARG RUN\nRUN echo "$RUN"; dd if=/dev/zero of=/large bs=1M count=1024\n',
})

let count = 0
const build = (e, context, run) =>
  timed(
    e.host,
    'build',
    '--quiet',
    '--build-arg',
    `BASE=${e.image}`,
    '--build-arg',
    `RUN=${run}`,
    '-t',
    'made',
    context,
  )

/**
 * `run`: what differs from build to build. `before` and `after` are not timed. `measuresClient`: the client's share is measured too.
 */
const CASES = {
  stages: {
    title: 'ten stages, all anew',
    context: stages,
    run: (i) => i,
    measuresClient: true,
  },
  same: {
    title: 'ten stages, nothing changed',
    context: stages,
    run: () => 'same',
    measuresClient: true,
  },
  changed: {
    title: '1 of 20,000 files changed',
    before: () => writeFileSync(join(many, 'src/d7/f700'), `changed ${count++}\n`),
    context: many,
    run: () => '',
  },
  large: {
    title: 'a layer of 1 GiB',
    context: large,
    run: (i) => i,
    after: (e) => {
      docker(e.host, 'rmi', 'made')
      docker(e.host, 'builder', 'prune', '-af')
    },
  },
}

/** An engine that has every result at once: what remains is the client's own part. */
async function startNoEngine() {
  const socket = join(dir, 'no-engine.sock')
  const process_ = spawn(process.execPath, ['bench/build/no-engine.mjs', socket], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  await once(process_.stdout, 'data')
  return { process: process_, host: { socket }, image: 'base' }
}

header(`docker build, ${n} pairs in turn`)
const noEngine = await startNoEngine()
try {
  await withEngines(
    { managers: 1, workers: 0 },
    async (engines) => {
      for (const e of engines) {
        e.host = e.lab.plan.hosts[0]
        e.image = await image(e.lab, e.host)
      }
      for (const [name, c] of Object.entries(CASES)) {
        if (wanted.length > 0 && !wanted.includes(name)) continue
        const wall = Object.fromEntries(engines.map((e) => [e.name, []]))
        const cpu = structuredClone(wall)
        const own = structuredClone(wall)
        const alone = []
        for (let i = -1; i < n; i++) {
          c.before?.()
          // Who comes first changes: the second finds the client's files in memory.
          for (const e of i % 2 === 0 ? engines : [...engines].reverse()) {
            const before = cpuSeconds(e.host)
            const ms = build(e, c.context, c.run(i))
            if (i >= 0) {
              wall[e.name].push(ms)
              cpu[e.name].push((cpuSeconds(e.host) - before) * 1000)
            }
            c.after?.(e)
          }
          if (!c.measuresClient) continue
          for (const e of i % 2 === 0 ? engines : [...engines].reverse()) {
            const args = [`BASE=${e.image}`, `RUN=${c.run(`own ${i}`)}`]
            const took = await timedBuild(e.host, c.context, args)
            if (i >= 0) own[e.name].push(took)
          }
          alone.push(build(noEngine, c.context, c.run(i)))
        }
        row(c.title, wall)
        if (c.measuresClient) {
          row('  the client alone', { client: alone })
          // What an engine can change at all.
          const least = median(alone)
          row(
            '  without that',
            Object.fromEntries(Object.entries(wall).map(([k, all]) => [k, all.map((ms) => ms - least)])),
          )
          row('  by a client in this process', own)
        }
        row("  the engine's processor time", cpu)
      }
    },
    { lab: 'bb', net: '10.94' },
  )
} finally {
  noEngine.process.kill()
  rmSync(dir, { recursive: true, force: true })
}
