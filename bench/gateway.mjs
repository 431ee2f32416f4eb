// npm run bench -- gateway [ROUNDS [SECONDS [DOMAINS [RATE]]]]: the gateway beside Traefik and Caddy: its latency at RATE requests a
// second, that of new connections, and its highest rates for 1 kB and a compressed page; the time until a new task gets requests; many domains. It needs wrk. PROXIES
// names a directory with traefik, caddy and k6; without it micromamba installs conda-forge's. All of them run in a lab, which has no
// route to the outside.
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join, resolve } from 'node:path'
import { createInterface } from 'node:readline'
import { gunzipSync } from 'node:zlib'
import { GATEWAY_NAME } from '../build/src/common/rules/gateway.js'
import { canCompress } from '../build/src/common/rules/route-options.js'
import { netnsPath } from '../build/src/lab/kernel.js'
import { ADMIN_SOCKET, SOCKETS_DIR } from '../build/src/worker/gateway/haproxy-config.js'
import { call, docker, header, image, median, running, SHOALD, swarm, until, withLab } from './lib.mjs'

const [rounds = 3, seconds = 5, domainCount = 1000, fixedRate = 1000] = process.argv.slice(2).map(Number)
const NAME = 'bench.test'
const CONNECTIONS = 50
const HANDSHAKE_RATE = fixedRate / 10
const PORTS = { shoal: 443, traefik: 8443, caddy: 9443 }
/** As for the gateway's container. Each proxy writes its access log to the standard output, in its default format. */
const LOG_FLAGS = ['--log-driver', 'json-file', '--log-opt', 'max-size=20m', '--log-opt', 'max-file=5']
/** The requests of the rows with the highest rates. The page is compressed from HAProxy 3.0 on. */
const SMALL = { path: '/', flags: [] }
const PAGE = { path: '/page', flags: ['-H', 'Accept-Encoding: gzip'] }
const PAGE_BYTES = 70_000
const CLIENT = resolve('bench/gateway/client.mjs')
const programs = process.env.PROXIES ?? resolve('build/proxies/bin')
const PROGRAMS = ['traefik', 'caddy', 'k6']
if (!PROGRAMS.every((name) => existsSync(join(programs, name))))
  execFileSync('micromamba', ['create', '-qy', '-p', resolve('build/proxies'), '-c', 'conda-forge', ...PROGRAMS])
const versionOf = (program, flag) => /\d+\.\d+\.\d+/.exec(execFileSync(program, [flag], { encoding: 'utf8' }))?.[0]

header('HTTPS gateway')
await withLab({ name: 'bgw', subnet: '10.93.39', engine: SHOALD }, async (lab) => {
  const [host] = lab.plan.hosts
  const file = (name, text) => {
    if (text !== undefined) writeFileSync(join(lab.plan.dir, name), text)
    return join(lab.plan.dir, name)
  }
  await swarm(lab)
  const web = await image(lab, host)
  const { Nodes, InternalCA } = await call(host.socket, 'POST', '/shoal/gateway/enable', {
    body: {},
    timeoutMs: 120_000,
  })
  const versions = PROGRAMS.map((name) => `${name} ${versionOf(join(programs, name), 'version')}`)
  console.log(`HAProxy ${Nodes[0].HAProxy}, ${versions.join(', ')}`)
  const context = { lab, host, web, file, compresses: canCompress(Nodes[0].HAProxy) }
  await compareProxies(context)
  await measureNewTask(context)
  await measureManyDomains(context, file('root.pem', InternalCA))
})

/** Returns a page of HTML with the text of the reference, which compresses as real pages do. */
function htmlPage() {
  const lines = ['gateway', 'projects', 'volumes', 'backups', 'monitoring', 'commands'].flatMap((name) =>
    readFileSync(`docs/reference/${name}.md`, 'utf8').split('\n'),
  )
  return Buffer.from(lines.map((line) => `<p class="text">${line}</p>`).join('\n')).subarray(0, PAGE_BYTES)
}

/** Each proxy is a container with a port in host mode, and reaches the same task over an overlay network. */
async function startProxies({ host, web, file }) {
  const [cert, key] = [file('cert.pem'), file('key.pem')]
  const subject = ['-subj', `/CN=${NAME}`, '-addext', `subjectAltName=DNS:${NAME}`]
  const newKey = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes', '-keyout', key]
  execFileSync('openssl', ['req', '-x509', ...newKey, ...subject, '-out', cert], { stdio: 'ignore' })
  docker(host, 'secret', 'create', 'bench', file('both.pem', readFileSync(cert, 'utf8') + readFileSync(key, 'utf8')))
  docker(host, 'network', 'create', '-d', 'overlay', 'front')
  const service = async (name, flags, command) => {
    const shared = ['--network', 'front', '--mount', 'type=bind,source=/,target=/host,readonly', ...LOG_FLAGS]
    docker(host, 'service', 'create', '-d', '--name', name, ...shared, ...flags, web, 'chroot', '/host', ...command)
    return (await running(host, name, 1, 120))[0]
  }
  const origin = `global\n  maxconn 5000\n  nbthread 1\n  tune.bufsize ${2 * PAGE_BYTES}\nfrontend origin\n  mode http\n  timeout client 1m\n  bind :80\n  http-request return status 200 content-type text/html file ${file('page.html', htmlPage())} if { path ${PAGE.path} }\n  http-request return status 200 content-type text/plain string ${'x'.repeat(1000)}\n`
  const labels = ['-l', `shoal.domain=${NAME}`, '-l', 'shoal.domain.tls=secret:bench']
  const task = await service('origin', labels, ['/usr/sbin/haproxy', '-f', file('origin.cfg', origin)])
  const address = task.NetworksAttachments[0].Addresses[0].split('/')[0]
  const publish = (name) => ['-p', `mode=host,published=${PORTS[name]},target=${PORTS[name]}`]
  const dynamic = {
    http: {
      routers: { origin: { rule: `Host(\`${NAME}\`)`, service: 'origin', tls: {} } },
      services: { origin: { loadBalancer: { servers: [{ url: `http://${address}` }] } } },
    },
    tls: { certificates: [{ certFile: cert, keyFile: key }] },
  }
  await service('traefik', publish('traefik'), [
    join(programs, 'traefik'),
    '--accessLog=true',
    '--global.checkNewVersion=false',
    '--global.sendAnonymousUsage=false',
    `--entryPoints.https.address=:${PORTS.traefik}`,
    `--providers.file.filename=${file('traefik.yml', JSON.stringify(dynamic))}`,
  ])
  const caddyfile = `{\nadmin off\nauto_https off\nocsp_stapling off\npersist_config off\n}\nhttps://${NAME}:${PORTS.caddy} {\nlog {\noutput stdout\n}\ntls ${cert} ${key}\nencode ${PAGE.path} gzip\nreverse_proxy ${address}:80 {\ntransport http {\nkeepalive_idle_conns_per_host 200\n}\n}\n}\n`
  await service('caddy', publish('caddy'), [join(programs, 'caddy'), 'run', '--config', file('Caddyfile', caddyfile)])
}

/** Returns the most requests a second that a proxy serves, by HTTP/1.1. */
async function highestRate({ lab, host, file }, port, duration, { path, flags } = SMALL) {
  // wrk takes the name for SNI from the URL, so it gets a hosts file of its own.
  const hosts = file('hosts', `${host.address} ${NAME}\n`)
  const withHosts = ['unshare', '-m', 'sh', '-c', 'mount --bind "$0" /etc/hosts && exec "$@"', hosts]
  const wrk = [
    'wrk',
    '-t1',
    `-c${CONNECTIONS}`,
    `-d${duration}s`,
    '--timeout',
    '10s',
    ...flags,
    `https://${NAME}:${port}${path}`,
  ]
  const output = await lab.inNetns(lab.plan.switchNetns, [...withHosts, ...wrk])
  const rate = Number(/Requests\/sec: +([\d.]+)/.exec(output)?.[1])
  if (!(rate > 0) || /Non-2xx|Socket errors/.test(output)) throw new Error(`port ${port}: ${output}`)
  return rate
}

/** Returns the size of the page as a proxy sends it. @throws unless it is compressed and complete */
async function compressedBytes({ lab, host, file }, port) {
  const target = ['--resolve', `${NAME}:${port}:${host.address}`, `https://${NAME}:${port}${PAGE.path}`]
  const curl = ['curl', '-fsS', '--noproxy', '*', '--cacert', file('cert.pem'), '-o', file('page.gz'), ...PAGE.flags]
  await lab.inNetns(lab.plan.switchNetns, [...curl, ...target])
  const body = readFileSync(file('page.gz'))
  if (gunzipSync(body).length !== PAGE_BYTES) throw new Error(`port ${port}: the page is not complete`)
  return body.length
}

/** Compares the highest rates for a compressed page. Caddy has `encode gzip` with its default level. */
async function compareCompression(context) {
  if (!context.compresses) return console.log('  a compressed page: not measured, since it needs HAProxy 3.0 or newer')
  const results = { shoal: [], caddy: [] }
  for (let round = 0; round < rounds; round++)
    for (const [name, values] of Object.entries(results))
      values.push({
        bytes: await compressedBytes(context, PORTS[name]),
        rate: await highestRate(context, PORTS[name], seconds, PAGE),
      })
  printRow(`the most pages of ${PAGE_BYTES / 1000} kB a second, gzip`, results, ({ rate }) => rate, 0)
  printRow('their compressed size in kB', results, ({ bytes }) => bytes / 1000, 1)
}

/** Returns a proxy's latencies at the fixed rates, by HTTP/2. */
async function latencies({ lab, host }, port) {
  const settings = {
    NAME,
    ADDRESS: host.address,
    PORT: port,
    RATE: fixedRate,
    HANDSHAKE_RATE,
    CONNECTIONS,
    SECONDS: seconds,
  }
  const variables = Object.entries(settings).flatMap(([name, value]) => ['--env', `${name}=${value}`])
  const k6 = [join(programs, 'k6'), 'run', '--quiet', '--no-usage-report', '--address=', ...variables]
  // With its default, k6's own garbage collection would be in the slowest requests.
  const command = ['env', 'GOGC=off', 'GOMEMLIMIT=2GiB', ...k6, resolve('bench/gateway/latency.k6.js')]
  return JSON.parse(await lab.inNetns(lab.plan.switchNetns, command))
}

/** Prints each proxy's median of the rounds, and that of the ratios in each round. */
function printRow(title, results, figureOf, digits) {
  const cells = Object.entries(results).map(([name, values]) => {
    const ratio = median(results.shoal.map((own, i) => figureOf(own) / figureOf(values[i]))).toFixed(2)
    return `${name} ${median(values.map(figureOf)).toFixed(digits)}${name === 'shoal' ? '' : ` (ratio ${ratio})`}`
  })
  console.log(`  ${title.padEnd(44)} ${cells.join('   ')}`)
}

async function compareProxies(context) {
  const { host } = context
  await startProxies(context)
  const results = { shoal: [], traefik: [], caddy: [] }
  const proxies = Object.entries(PORTS)
  for (const [name, port] of proxies) await until(`${name} serves`, 120, () => highestRate(context, port, 1))
  // Most tasks are added through HAProxy's runtime API, so the measured one is too.
  const reloads = () => readFileSync(host.log, 'utf8').match(/gateway reloaded/g)?.length ?? 0
  for (let round = 0; round < rounds; round++)
    for (const [name, port] of proxies) results[name].push(await latencies(context, port))
  // These come last, since their logs keep the disk busy.
  for (let round = 0; round < rounds; round++)
    for (const [name, port] of proxies) results[name][round].rate = await highestRate(context, port, seconds)
  if (reloads() > 0) throw new Error('HAProxy was reloaded after the task was added')

  for (const name of Object.keys(PORTS)) {
    const id = name === 'shoal' ? GATEWAY_NAME : docker(host, 'ps', '-q', '--filter', `name=${name}`)
    if (!docker(host, 'logs', '--tail', '100', id).includes('GET')) throw new Error(`${name} writes no access log`)
  }

  console.log(`HTTPS with access logs: 1 kB, ${CONNECTIONS} connections, medians of ${rounds} rounds of ${seconds} s`)
  const titles = { warm: `${fixedRate} requests a second`, handshakes: `${HANDSHAKE_RATE} new connections a second` }
  for (const [kind, title] of Object.entries(titles))
    for (const rank of ['p50', 'p99']) printRow(`${title}, ${rank} in ms`, results, (round) => round[kind][rank], 2)
  printRow('the most requests a second', results, ({ rate }) => rate, 0)
  await compareCompression(context)
  for (const [name, values] of Object.entries(results)) {
    const sum = (countOf) => values.reduce((total, round) => total + countOf(round), 0)
    const sent = sum(({ warm, handshakes }) => warm.count + handshakes.count)
    console.log(
      `  ${name}: k6 sent ${sent} requests, dropped ${sum((r) => r.dropped)}, and reconnected ${sum((r) => r.reconnects)} times`,
    )
  }
  await printDroppedLines(host)
  docker(host, 'service', 'rm', 'traefik', 'caddy')
}

/** HAProxy drops lines where the peers would wait for their log. */
async function printDroppedLines(host) {
  const pid = docker(host, 'inspect', '-f', '{{.State.Pid}}', GATEWAY_NAME)
  const socket = connect(`/proc/${pid}/root${SOCKETS_DIR}/${ADMIN_SOCKET}`)
  socket.write('show info\n')
  const info = (await socket.toArray()).join('')
  console.log(
    `HAProxy dropped ${/DroppedLogs: (\d+)/.exec(info)[1]} log lines of ${/CumReq: (\d+)/.exec(info)[1]} requests`,
  )
}

/** From the time at which its node finds a task healthy to the first response through the gateway. */
async function measureNewTask({ lab, host, web }) {
  const flags = ['-l', 'shoal.domain=new.test', '-l', 'shoal.domain.tls=none', '--stop-signal', 'KILL']
  const health = [
    '--health-cmd',
    'wget -qO- http://127.0.0.1/',
    '--health-interval',
    '200ms',
    '--health-retries',
    '100',
  ]
  docker(host, 'service', 'create', '-d', '--name', 'new', '--replicas', '0', ...flags, ...health, web)
  const delays = []
  for (let i = 0; i < 3 * rounds; i++) {
    const args = [
      `--net=${netnsPath(lab.plan.switchNetns)}`,
      process.execPath,
      CLIENT,
      'first',
      host.address,
      'new.test',
    ]
    const client = spawn('nsenter', args, { stdio: ['ignore', 'pipe', 'inherit'], timeout: 120_000 })
    const lines = createInterface({ input: client.stdout })
    await once(lines, 'line')
    const answered = once(lines, 'line')
    docker(host, 'service', 'scale', '-d', 'new=1')
    const [firstMs] = await answered
    const [task] = await running(host, 'new', 1, 60)
    delays.push(Number(firstMs) - Date.parse(task.Status.Timestamp))
    docker(host, 'service', 'scale', '-d', 'new=0')
  }
  console.log(
    `from ready to the first response: median ${median(delays)} ms, at most ${Math.max(...delays)} ms, of ${delays.length}`,
  )
}

async function measureManyDomains({ lab, host, web }, root) {
  const names = Array.from({ length: domainCount }, (_, i) => `d${i}.test`)
  const begun = performance.now()
  docker(host, 'service', 'create', '-d', '--name', 'many', '-l', `shoal.domain=${names.join()}`, web)
  await until('all domains are served', 600, async () => {
    await new Promise((done) => setTimeout(done, 500))
    return (
      (await call(host.socket, 'GET', '/shoal/domains')).filter((d) => d.ServedBy.length > 0).length >= domainCount + 2
    )
  })
  const servedSeconds = (performance.now() - begun) / 1000
  await running(host, 'many', 1, 60)
  const answered = await lab.inNetns(lab.plan.switchNetns, [
    process.execPath,
    CLIENT,
    'all',
    host.address,
    root,
    ...names,
  ])
  console.log(
    `${domainCount} domains: issued and served after ${servedSeconds.toFixed(1)} s; ${answered.trim()} answered with a valid certificate`,
  )
}
