// npm run soak -- tools [TOOL...]: programs that people plug into an engine do their own job against this one.
import { spawn } from 'node:child_process'
import { mkdirSync, mkdtempSync, openSync, readdirSync, readFileSync, rmSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, parse, resolve } from 'node:path'
import { clock, type LabHost, lab, ok, webImage } from './support.js'
import { installTools, versionOf } from './tools/install.js'

/** One script a tool; it ends with 0 when the tool did what it is for. */
const SCRIPTS = resolve('test/integration/tools')
const MINUTES = 5

const scripts = new Map(
  readdirSync(SCRIPTS)
    .filter((f) => /\.(sh|mjs)$/.test(f))
    .sort()
    .map((f) => [parse(f).name, join(SCRIPTS, f)]),
)
const words = process.argv.slice(2)
const unknown = words.find((w) => !scripts.has(w))
if (unknown) {
  console.error(`no tool "${unknown}": ${[...scripts.keys()].join(', ')}`)
  process.exit(1)
}

/** Inside the host's network, which has no way out: a name of another registry leads nowhere. */
async function isGood(host: LabHost, script: string, env: NodeJS.ProcessEnv, log: string): Promise<boolean> {
  const folder = mkdtempSync(join(tmpdir(), 'shoal-tool-'))
  const command = script.endsWith('.mjs') ? [join(env.TOOLS!, 'env/bin/node'), script] : ['sh', '-eux', script]
  const fd = openSync(log, 'w')
  const args = [`--net=/run/netns/${host.netns}`, `--wdns=${folder}`, 'timeout', `${MINUTES}m`, ...command]
  const status = await new Promise<number | null>((done, fail) => {
    spawn('nsenter', args, { env: { ...process.env, ...env }, stdio: ['ignore', fd, fd] })
      .on('error', fail)
      .on('exit', done)
  })
  rmSync(folder, { recursive: true, force: true })
  return status === 0
}

/** What a tool that failed has left would be in the next one's way. */
async function sweep(host: LabHost): Promise<void> {
  const ids = (await ok(host, 'ps', '-aq')).split('\n').filter(Boolean)
  if (ids.length > 0) await ok(host, 'rm', '-fv', ...ids)
  await ok(host, 'network', 'prune', '-f')
  await ok(host, 'volume', 'prune', '-af')
}

const chosen = words.length > 0 ? words : [...scripts.keys()]
const tools = installTools(chosen)
const logs = join(tools, 'logs')
const config = join(tools, 'docker')
mkdirSync(logs, { recursive: true })
rmSync(config, { recursive: true, force: true })
mkdirSync(join(config, 'cli-plugins'), { recursive: true })
// buildx is no plugin here: conda-forge's build reports no version, and Compose refuses to build with it.
symlinkSync(join(tools, 'env/bin/docker-compose'), join(config, 'cli-plugins/docker-compose'))

const l = await lab('tools', '10.92.70', 1, 0)
let failed = 0
try {
  const host = l.plan.hosts[0]!
  const env = {
    ADDRESS: host.address,
    DISCOVERY_HOST: `unix://${host.execRoot}/discovery/discovery.sock`,
    DOCKER_CONFIG: config,
    DOCKER_HOST: `unix://${host.socket}`,
    HERE: SCRIPTS,
    IMAGE: await webImage(l, host),
    PATH: `${process.env.PATH}:${join(tools, 'env/bin')}`,
    REGISTRY: l.plan.registry,
    // Its helper is an image of Docker Hub, which nobody here must be asked for.
    TESTCONTAINERS_RYUK_DISABLED: 'true',
    TOOLS: tools,
  }
  for (const name of chosen) {
    const begun = clock.monotonic()
    const log = join(logs, `${name}.log`)
    const good = await isGood(host, scripts.get(name)!, env, log)
    const seconds = ((clock.monotonic() - begun) / 1000).toFixed(0)
    const version = versionOf(name === 'compose' ? 'docker-compose' : name) ?? ''
    console.log(`${good ? 'ok    ' : 'FAILED'}  ${name.padEnd(16)} ${version.padEnd(18)} ${seconds.padStart(4)} s`)
    if (!good) {
      failed++
      console.log(readFileSync(log, 'utf8').trimEnd().split('\n').slice(-8).join('\n').replace(/^/gm, '          '))
      console.log(`          all of it: ${log}`)
    }
    await sweep(host)
  }
} finally {
  await l.down()
}
console.log(`${chosen.length - failed} passed, ${failed} failed`)
process.exit(failed > 0 ? 1 : 0)
