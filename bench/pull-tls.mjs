// npm run bench -- pull-tls [PAIRS [SHAPE]]: the leader of three managers pulls an image over TLS, ours and dockerd in turn, while a client lists
// the nodes. It needs Debian's docker-registry. Neither engine verifies the certificate, which costs only a part of a handshake.
import { execFile, execFileSync, spawn } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { netnsPath } from '../build/src/lab/kernel.js'
import { makeImage, plant, SHAPES } from './layers.mjs'
import {
  call,
  clock,
  cpuSeconds,
  DOCKER,
  docker,
  header,
  peakMemory,
  row,
  swarm,
  until,
  withEngines,
  withPackagedDaemon,
} from './lib.mjs'

const pairs = Number(process.argv[2] ?? 3)
if (!Number.isInteger(pairs) || pairs < 1) throw new Error(`${process.argv[2]} is not a number of pairs`)
const shape = process.argv[3] ?? 'large'
if (!SHAPES[shape]) throw new Error(`no shape "${shape}": ${Object.keys(SHAPES).join(', ')}`)
const NET = '10.85'
const withTlsPort = (name) => name.replace(/:\d+/, ':5443')

/** A second registry on the files of the lab's. */
function startRegistry({ dir, registry, switchNetns }) {
  const [cert, key] = [join(dir, 'cert.pem'), join(dir, 'key.pem')]
  const request = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=registry'
  execFileSync('openssl', [...request.split(' '), '-keyout', key, '-out', cert], { stdio: 'ignore' })
  const env = {
    ...process.env,
    REGISTRY_HTTP_ADDR: withTlsPort(registry),
    REGISTRY_HTTP_TLS_CERTIFICATE: cert,
    REGISTRY_HTTP_TLS_KEY: key,
  }
  const command = [`--net=${netnsPath(switchNetns)}`, 'docker-registry', 'serve', join(dir, 'registry.yml')]
  return spawn('nsenter', command, { env, stdio: 'ignore' })
}

const leaderAddress = async (host) =>
  (await call(host.socket, 'GET', '/nodes')).find((node) => node.ManagerStatus.Leader)?.ManagerStatus.Addr

async function pull({ lab, image }) {
  const leader = await until('there is a leader', 60, () => leaderAddress(lab.plan.hosts[0]))
  const host = lab.plan.hosts.find(({ address }) => leader.startsWith(`${address}:`))
  const result = { ms: 0, slowestMs: 0, isLeader: true }
  const watch = async () => {
    while (result.ms === 0) {
      const sentMs = performance.now()
      if ((await leaderAddress(host)) !== leader) result.isLeader = false
      result.slowestMs = Math.max(result.slowestMs, performance.now() - sentMs)
      await clock.sleep(100)
    }
  }
  const [cpuS, begunMs] = [cpuSeconds(host), performance.now()]
  const command = () =>
    promisify(execFile)(DOCKER, ['-H', `unix://${host.socket}`, 'pull', '-q', image]).finally(() => {
      result.ms = performance.now() - begunMs
    })
  const [{ megabytes }] = await Promise.all([peakMemory({ lab, host }, command), watch()])
  const cpuMs = (cpuSeconds(host) - cpuS) * 1000
  docker(host, 'rmi', image)
  return { ...result, cpuMs, megabytes }
}

async function measure(engines) {
  const registries = engines.map(({ lab }) => startRegistry(lab.plan))
  try {
    const image = await makeImage(SHAPES[shape])
    for (const engine of engines) {
      await swarm(engine.lab)
      Object.assign(engine, { image: withTlsPort(plant(engine.lab, shape, image)), pulls: [] })
    }
    for (let i = 0; i < pairs; i++)
      for (const engine of engines) {
        execFileSync('sync')
        engine.pulls.push(await pull(engine))
      }
    const of = (key) => Object.fromEntries(engines.map(({ name, pulls }) => [name, pulls.map((p) => p[key])]))
    row('pull and unpack', of('ms'))
    row('its CPU time', of('cpuMs'))
    row("the daemon's memory, at most", of('megabytes'), 'MB')
    row('the slowest request', of('slowestMs'))
    for (const { name, pulls } of engines)
      console.log(`${name} kept its leader in ${pulls.filter((p) => p.isLeader).length} of ${pairs} pulls`)
  } finally {
    for (const registry of registries) registry.kill()
  }
}

header(`pull of ${SHAPES[shape].megabytes} MB over TLS, ${pairs} pairs in turn`)
const flags = ['--insecure-registry', `${NET}.0.0/16`]
await withPackagedDaemon((shoald) =>
  withEngines({ managers: 3, workers: 0 }, measure, { lab: 'bt', net: NET, shoald, flags }),
)
