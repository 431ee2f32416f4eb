// npm run bench -- gateway-hold [ROUNDS [SECONDS]]: the request rate of a route with shoal.domain.hold that is not being held,
// beside one without the label, and beside a configuration without any rule for holds. HAProxy runs on loopback with the
// gateway's files, without TLS or an access log, so that the rules have their largest share. It needs wrk.
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DomainRoute, GatewayAssignment, NetworkEndpoint, ServedDomain } from '#proto'
import { CONFIG_FILE, renderFiles, SOCKETS_DIR } from '../build/src/worker/gateway/haproxy-config.js'
import { HOLD_RULES } from '../build/src/worker/gateway/haproxy-hold.js'
import { initialState } from '../build/src/worker/gateway/proxy-state.js'
import { freePort } from '../build/test/support/free-port.js'
import { header, median, until } from './lib.mjs'

const [rounds = 9, seconds = 2] = process.argv.slice(2).map(Number)
const TICK_US = 1e6 / Number(execFileSync('getconf', ['CLK_TCK']))
const root = mkdtempSync(join(tmpdir(), 'shoal-bench-'))
const children = []

/** Starts HAProxy with one thread, and the files that `filesIn` returns for its directory and port. */
async function start(filesIn) {
  const [dir, port] = [mkdtempSync(join(root, 'haproxy-')), await freePort()]
  for (const [name, text] of filesIn(dir, port)) writeFileSync(join(dir, name), text)
  writeFileSync(join(dir, 'threads.cfg'), 'global\n  nbthread 1\n')
  const child = spawn('haproxy', ['-db', '-f', 'threads.cfg', '-f', CONFIG_FILE], { cwd: dir, stdio: 'inherit' })
  children.push(child)
  await until('HAProxy listens', 30, () => fetch(`http://127.0.0.1:${port}`))
  return { pid: child.pid, port }
}

function startGateway(originPort, edit = (config) => config) {
  const domain = (name, holdLimitMs) =>
    ServedDomain.create({ name, routes: [DomainRoute.create({ serviceId: 'web', port: originPort, holdLimitMs })] })
  const state = initialState({
    assignment: GatewayAssignment.create(),
    domains: [domain('with.test', 30_000), domain('none.test', 0)],
    endpoints: [NetworkEndpoint.create({ id: 'web', serviceId: 'web', address: '127.0.0.1', ready: true })],
  })
  return start((dir, port) => {
    const files = renderFiles(state, { ipv6: false, memoryBytes: Infinity })
    const local = files.get(CONFIG_FILE).replaceAll(SOCKETS_DIR, dir).replace('bind :80', `bind 127.0.0.1:${port}`)
    return files.set(CONFIG_FILE, edit(local.replace(/ *bind :443.*\n/, '')))
  })
}

function cpuUs(pid) {
  const [user, system] = readFileSync(`/proc/${pid}/stat`, 'utf8').split(' ').slice(13, 15)
  return (Number(user) + Number(system)) * TICK_US
}

function measure({ pid, port }, host) {
  const before = cpuUs(pid)
  const args = ['-t1', '-c50', `-d${seconds}s`, '-H', `Host: ${host}`, `http://127.0.0.1:${port}/`]
  const output = execFileSync('wrk', args, { encoding: 'utf8' })
  if (/Non-2xx|Socket errors/.test(output)) throw new Error(output)
  const rate = Number(/Requests\/sec: +([\d.]+)/.exec(output)[1])
  return { rate, us: (cpuUs(pid) - before) / Number(/(\d+) requests in/.exec(output)[1]) }
}

header('Routes with shoal.domain.hold')
try {
  const response = `http-request return status 200 content-type text/plain string ${'x'.repeat(1000)}`
  const origin = await start((_, port) => [
    [CONFIG_FILE, `frontend origin\n  mode http\n  timeout client 1m\n  bind 127.0.0.1:${port}\n  ${response}\n`],
  ])
  const gateway = await startGateway(origin.port)
  const bare = await startGateway(origin.port, (config) => config.replace(HOLD_RULES.join('\n  '), ''))
  const cases = [
    { name: 'with the label', proxy: gateway, host: 'with.test', runs: [] },
    { name: 'without it', proxy: gateway, host: 'none.test', runs: [] },
    { name: 'without the rules', proxy: bare, host: 'none.test', runs: [] },
  ]
  for (let round = 0; round < rounds; round++)
    for (const { proxy, host, runs } of round % 2 ? cases.toReversed() : cases) runs.push(measure(proxy, host))

  console.log(
    `1 kB, 50 connections, median of ${rounds} rounds of ${seconds} s. Target: 0.95 of the rate without the label`,
  )
  for (const { name, runs } of cases) {
    const of = (key) => median(runs.map((run) => run[key]))
    const ratio = (key) => median(cases[0].runs.map((own, i) => own[key] / runs[i][key])).toFixed(2)
    const comparison =
      runs === cases[0].runs ? '' : `   with the label: ${ratio('rate')} of the rate, ${ratio('us')} of the CPU time`
    console.log(
      `  ${name.padEnd(18)} ${of('rate').toFixed(0).padStart(6)} requests/s  ${of('us').toFixed(1)} µs each${comparison}`,
    )
  }
} finally {
  await Promise.all(children.map((child) => child.kill() && once(child, 'close')))
  rmSync(root, { recursive: true })
}
