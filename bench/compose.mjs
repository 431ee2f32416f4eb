// npm run bench -- compose [N] [SERVICES]: a project's up, an up with nothing to do, and its down: docker compose on dockerd, the same on
// Shoal, and shoal compose, in turn. The stock plugin must be installed; DOCKERD names another dockerd than the host's.
import { spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DOCKER, header, image, median, SHOAL, withEngines } from './lib.mjs'

const n = Number(process.argv[2] ?? 5)
const services = Number(process.argv[3] ?? 20)
header(`compose, ${services} services, ${n} rounds in turn`)
const directory = mkdtempSync(join(tmpdir(), 'shoal-bench-'))
const MEASURES = { up: ['up', '-d'], 'up, nothing to do': ['up', '-d'], down: ['down'] }

await withEngines(
  { managers: 1, workers: 0 },
  async (engines) => {
    const lanes = []
    for (const e of engines) {
      const host = e.lab.plan.hosts[0]
      const name = await image(e.lab, host)
      const service = `{image: "${name}", command: [sh, -c, "trap exit TERM; sleep 1d & wait"]}`
      const file = join(directory, `${e.name}.yaml`)
      const lines = Array.from({ length: services }, (_, i) => `  s${i + 1}: ${service}`)
      writeFileSync(file, `name: bench\nservices:\n${lines.join('\n')}\n`)
      const clients =
        e.name === 'shoal' ? { 'shoal compose': SHOAL, 'docker compose': DOCKER } : { 'docker compose': DOCKER }
      for (const [client, command] of Object.entries(clients))
        lanes.push({
          name: `${client} on ${e.name}`,
          command,
          file,
          socket: host.socket,
          took: Object.fromEntries(Object.keys(MEASURES).map((m) => [m, []])),
        })
    }
    // The certificates that this variable names are read at each start of Node, whatever it runs.
    const { NODE_EXTRA_CA_CERTS: _, ...env } = process.env
    const run = (lane, args) => {
      const begun = performance.now()
      const r = spawnSync(lane.command, ['compose', '-f', lane.file, ...args], {
        encoding: 'utf8',
        env: { ...env, SHOAL_HOST: '', DOCKER_HOST: `unix://${lane.socket}` },
        timeout: 300_000,
      })
      if (r.status !== 0)
        throw new Error(`${lane.name}: ${args.join(' ')}: ${(r.stderr || r.error?.message || '').slice(-500)}`)
      return performance.now() - begun
    }
    try {
      // The first round warms caches and does not count.
      for (let round = 0; round <= n; round++)
        for (const lane of lanes)
          for (const [what, args] of Object.entries(MEASURES)) {
            const ms = run(lane, args)
            if (round > 0) lane.took[what].push(ms)
          }
    } finally {
      rmSync(directory, { recursive: true, force: true })
    }
    const peer = lanes.find((l) => l.name.endsWith('dockerd'))
    for (const what of Object.keys(MEASURES)) {
      const parts = lanes.map((l) => {
        const ratio =
          peer && l !== peer
            ? `, ${median(l.took[what].map((ms, i) => ms / peer.took[what][i])).toFixed(2)} of the peer's`
            : ''
        return `${l.name} ${median(l.took[what]).toFixed(0)} ms${ratio}`
      })
      console.log(`${what.padEnd(18)} ${parts.join('   ')}`)
    }
  },
  { lab: 'bc', net: '10.87' },
)
