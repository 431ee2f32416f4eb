// npm run soak -- traefik [PROGRAM]: a real Traefik with the Docker provider routes to its own project and to another one on
// an external network, also after their host is lost. PROGRAM is a static build, by default the one in the PATH.
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { pack } from 'tar-stream'
import { SHOAL } from '../../src/lab/index.js'
import { run } from '../support/run.js'
import { call, lab, ok, SHOALD, swarm, tasks, until } from './support.js'

const TIMEOUT_MS = 300_000
const program = process.argv[2] ?? execFileSync('sh', ['-c', 'command -v traefik'], { encoding: 'utf8' }).trim()
const l = await lab('traefik', '10.92.186', 1, 2, [], SHOALD, undefined, true)
const m1 = l.host('m1')
const scratch = mkdtempSync(join(tmpdir(), 'shoal-traefik-'))
const image = `${l.plan.registry}/traefik:1`
const ROUTED = { edge_site: 'site', shop_web: 'web', shop_api: 'api' }

const server = (name: string): object => ({
  command: ['/bin/busybox', 'sh', '-c', `echo ${name} >/index.html; exec /bin/busybox httpd -f -h /`],
  labels: {
    [`traefik.http.routers.${name}.rule`]: `Host(\`${name}.test\`)`,
    [`traefik.http.services.${name}.loadbalancer.server.port`]: '80',
  },
})

async function deploy(name: string, services: Record<string, object>): Promise<void> {
  const cwd = join(scratch, name)
  const defaults = {
    ...{ image, init: true, restart: 'always', networks: ['edge'] },
    deploy: { placement: { constraints: ['node.role==worker'] } },
  }
  const entries = Object.entries(services).map(([key, service]) => [key, { ...defaults, ...service }])
  const file = { services: Object.fromEntries(entries), networks: { edge: { external: true } } }
  mkdirSync(cwd)
  writeFileSync(join(cwd, 'compose.yaml'), JSON.stringify(file))
  const env = { PATH: process.env.PATH, HOME: scratch, DOCKER_HOST: `unix://${m1.socket}` }
  const { status, stdout, stderr } = await run(SHOAL, ['deploy'], { cwd, env, timeout: TIMEOUT_MS })
  assert.equal(status, 0, stdout + stderr)
}

async function requireRoutes(step: string): Promise<void> {
  const get = async (name: string): Promise<string> => {
    const args = [
      '-s',
      '--noproxy',
      '*',
      '--max-time',
      '3',
      '--header',
      `Host: ${name}.test`,
      `http://${m1.address}:8080/`,
    ]
    return (await run('nsenter', [`--net=/run/netns/${m1.netns}`, 'curl', ...args])).stdout.trim()
  }
  for (const name of Object.values(ROUTED))
    await until(`Traefik routes to ${name} ${step}`, TIMEOUT_MS / 1000, async () => (await get(name)) === name)
  console.log(`${step}: Traefik routes to ${Object.keys(ROUTED).join(', ')}`)
}

try {
  await swarm(l)
  const tar = pack()
  tar.entry({ name: 'bin/busybox', mode: 0o755 }, readFileSync('/bin/busybox'))
  tar.entry({ name: 'traefik', mode: 0o755 }, readFileSync(program))
  // A build without libraries may still name the dynamic loader.
  const loader = /\/lib\w*\/ld-linux[\w.-]+/.exec(readFileSync(program).toString('latin1', 0, 8192))?.[0]
  if (loader) tar.entry({ name: loader.slice(1), mode: 0o755 }, readFileSync(loader))
  tar.finalize()
  const query = new URLSearchParams({ fromSrc: '-', repo: image })
  await call(m1.socket, 'POST', `/images/create?${query}`, { stream: Readable.from(tar) })
  await ok(m1, 'network', 'create', '--driver', 'overlay', 'edge')

  await deploy('shop', { web: server('web'), api: server('api') })
  const proxy = {
    command: [
      ...['/traefik', '--providers.docker', '--providers.docker.network=edge', '--entrypoints.web.address=:80'],
      ...['--global.checknewversion=false', '--global.sendanonymoususage=false'],
    ],
    ports: ['8080:80'],
    // In a lab, this is the path of each host's own socket.
    volumes: ['/etc/shoal/shoal.sock:/var/run/docker.sock:ro'],
  }
  await deploy('edge', { proxy, site: server('site') })
  await requireRoutes('after the deploys')

  const { NodeID } = (await tasks(m1, 'edge_proxy')).find((task) => task.DesiredState === 'running')!
  const host = (await ok(m1, 'node', 'inspect', '--format', '{{.Description.Hostname}}', NodeID!)).trim()
  await l.kill(l.host(host))
  await requireRoutes(`after the loss of ${host}`)
} finally {
  await l.down()
  rmSync(scratch, { recursive: true, force: true })
}
