// npm run bench -- gateway-distance [ROUNDS [ROUND_TRIP_MS]]: the gateway beside Caddy for a distant client: an upload, a download
// and a page of 50 files, by HTTP/1.1 and HTTP/2. HAProxy runs with the gateway's files, and a relay adds the delay. It needs root and
// curl. HAPROXY3 names the directory of another HAProxy (test/vm/images/haproxy3.sh). PROXIES names a directory with caddy; without it
// micromamba installs conda-forge's. All of them run in a network namespace that has only loopback.
import { execFile, execFileSync, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { loadavg, tmpdir } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import { promisify } from 'node:util'
import { DomainRoute, GatewayAssignment, NetworkEndpoint, ServedDomain } from '#proto'
import { CONFIG_FILE, certificateFile, renderFiles, SOCKETS_DIR } from '../build/src/worker/gateway/haproxy-config.js'
import { initialState } from '../build/src/worker/gateway/proxy-state.js'
import { header, median, until } from './lib.mjs'

const [rounds = 5, roundTripMs = 50] = process.argv.slice(2).map(Number)
const NAME = 'bench.test'
const PORTS = { origin: 8080, shoal: 443, caddy: 9443 }
const LARGE = Buffer.alloc(16 * 1024 * 1024)
const SMALL = Buffer.alloc(20_000)
const PAGE_FILES = 50
const haproxy = process.env.HAPROXY3 ? join(process.env.HAPROXY3, 'bin/haproxy') : 'haproxy'
const caddy = join(process.env.PROXIES ?? resolve('build/proxies/bin'), 'caddy')

if (!process.env.BENCH_IS_ISOLATED) {
  if (!existsSync(caddy))
    execFileSync('micromamba', ['create', '-qy', '-p', resolve('build/proxies'), '-c', 'conda-forge', 'caddy'])
  const command = ['-n', 'sh', '-c', 'ip link set lo up && exec "$@"', 'sh', ...process.argv]
  const env = { ...process.env, BENCH_IS_ISOLATED: '1' }
  process.exit(spawnSync('unshare', command, { stdio: 'inherit', env }).status ?? 1)
}

const dir = mkdtempSync(join(tmpdir(), 'shoal-bench-'))
const children = []

function file(name, content) {
  mkdirSync(dirname(join(dir, name)), { recursive: true })
  writeFileSync(join(dir, name), content)
  return join(dir, name)
}

function start(program, args, stdout = 'ignore') {
  const env = { PATH: process.env.PATH, HOME: dir }
  children.push(spawn(program, args, { cwd: dir, env, stdio: ['ignore', stdout, 'ignore'] }))
  return children.at(-1)
}

/** Starts the application. It refuses an upload that is not whole. */
async function startOrigin() {
  const server = createServer(async (request, response) => {
    let bytes = 0
    for await (const chunk of request) bytes += chunk.length
    if (request.url === '/upload') response.writeHead(bytes === LARGE.length ? 200 : 400).end()
    else response.end(request.url === '/download' ? LARGE : SMALL)
  })
  await once(server.listen(PORTS.origin, '127.0.0.1'), 'listening')
  return server
}

/** Starts both proxies with the same certificate. Each writes an access log. */
function startProxies() {
  const subject = ['-subj', `/CN=${NAME}`, '-addext', `subjectAltName=DNS:${NAME}`]
  const newKey = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes', '-keyout', 'key.pem']
  execFileSync('openssl', ['req', '-x509', ...newKey, ...subject, '-out', 'cert.pem'], { cwd: dir, stdio: 'ignore' })
  const pem = ['cert.pem', 'key.pem'].map((name) => readFileSync(join(dir, name), 'utf8')).join('')
  const routes = [DomainRoute.create({ serviceId: 'web', port: PORTS.origin })]
  const state = initialState({
    assignment: GatewayAssignment.create({ accessLog: true }),
    domains: [ServedDomain.create({ name: NAME, https: true, pem, routes })],
    endpoints: [NetworkEndpoint.create({ id: 'web', serviceId: 'web', address: '127.0.0.1', ready: true })],
  })
  for (const [name, text] of renderFiles(state, { ipv6: false, memoryBytes: Infinity }))
    file(name, text.replaceAll(SOCKETS_DIR, dir))
  file(certificateFile(NAME), pem)
  start(haproxy, ['-db', '-f', CONFIG_FILE])
  const options = 'admin off\nauto_https off\nocsp_stapling off\npersist_config off'
  const site = `log {\noutput stdout\n}\ntls cert.pem key.pem\nreverse_proxy 127.0.0.1:${PORTS.origin}`
  start(caddy, [
    'run',
    '--config',
    file('Caddyfile', `{\n${options}\n}\nhttps://${NAME}:${PORTS.caddy} {\n${site}\n}\n`),
  ])
}

/** Returns how long curl takes on new connections, in ms. @throws unless each response has the status 200 and this version */
async function measure(port, version, args) {
  const connection = ['--noproxy', '*', '--cacert', 'cert.pem', '--connect-to', `::127.0.0.1:${port}`]
  const flags = ['-sS', '-m', '120', `--http${version}`, '-o', '/dev/null', '-w', '%{http_code} %{http_version}\n']
  const startMs = performance.now()
  const { stdout } = await promisify(execFile)('curl', [...connection, ...flags, ...args], { cwd: dir })
  const elapsedMs = performance.now() - startMs
  const lines = stdout.trim().split('\n')
  if (lines.some((line) => line !== `200 ${version}`)) throw new Error(`unexpected responses: ${stdout}`)
  return elapsedMs
}

/** curl's arguments for each row. As a browser does, it opens six connections for HTTP/1.1, and one for HTTP/2. */
const workloadsOf = (version) => ({
  'upload of 16 MiB': ['-H', 'Expect:', '-T', 'upload.bin', `https://${NAME}/upload`],
  'download of 16 MiB': [`https://${NAME}/download`],
  [`${PAGE_FILES} files of 20 kB`]: [
    ...['--parallel', '--parallel-max', ...(version === '2' ? [`${PAGE_FILES}`] : ['6', '--parallel-immediate'])],
    `https://${NAME}/[1-${PAGE_FILES}]`,
  ],
})

/** Returns each proxy's times. The proxies take turns in going first. */
async function compare(ports, version, args) {
  const times = ports.map(() => [])
  for (let round = 0; round < rounds; round++)
    for (const i of round % 2 ? [1, 0] : [0, 1]) times[i].push(await measure(ports[i], version, args))
  return times
}

header(`The gateway at a round trip of ${roundTripMs} ms`)
const origin = await startOrigin()
try {
  const versionOf = (program, flag) => /\d+\.\d+\.\d+/.exec(execFileSync(program, [flag], { encoding: 'utf8' }))[0]
  console.log(`HAProxy ${versionOf(haproxy, '-v')}, Caddy ${versionOf(caddy, 'version')}`)
  file('upload.bin', LARGE)
  startProxies()
  const relayArgs = [resolve('bench/gateway/delay-relay.mjs'), roundTripMs, PORTS.shoal, PORTS.caddy]
  const ports = JSON.parse((await once(start(process.execPath, relayArgs, 'pipe').stdout, 'data'))[0])
  for (const port of ports) await until('the proxy serves', 60, () => measure(port, '2', [`https://${NAME}/`]))
  console.log(`Medians of ${rounds} rounds, and of their ratios. Target: at most 1.1 times Caddy's time`)
  for (const version of ['1.1', '2'])
    for (const [name, args] of Object.entries(workloadsOf(version))) {
      const [own, other] = await compare(ports, version, args)
      const cell = (times) => `${median(times).toFixed(0).padStart(5)} ms`
      const ratio = median(own.map((ms, i) => ms / other[i])).toFixed(2)
      console.log(
        `  ${`HTTP/${version}, ${name}`.padEnd(30)} Shoal ${cell(own)}   Caddy ${cell(other)}   ratio ${ratio}`,
      )
    }
  console.log(`load at the end: ${loadavg()[0].toFixed(1)}`)
} finally {
  origin.close().closeAllConnections()
  await Promise.all(children.map((child) => child.kill('SIGKILL') && once(child, 'close')))
  rmSync(dir, { recursive: true })
}
