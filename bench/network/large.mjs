// Networks with thousands of services: the daemon's network service on hosts of its own, the benchmark being their manager.
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { containerTable } from '../../build/src/overlay/balancer/container-table.js'
import { tableBatch } from '../../build/src/overlay/firewall/table-batch.js'
import { renderDifference, renderReplace } from '../../build/src/overlay/firewall/table-model.js'
import { loadNetNative } from '../../build/src/overlay/native.js'
import {
  change,
  endpoint,
  fullUpdate,
  joinAll,
  membersOf,
  OVERLAY,
  overlayNetwork,
  service,
} from '../../build/test/overlay/support/cluster.js'
import { Lab } from '../../build/test/overlay/support/lab.js'
import { median } from '../lib.mjs'
import { compare, connectMicroseconds, list, serve, withLock } from './traffic.mjs'

const CONNECTS = 1000
/** So many changes are not counted: V8 compiles while they run, and a daemon has done that long ago. */
const FIRST = 40

const addressAt = (block, n) => `10.${block}.${n >> 8}.${n & 255}`

/** Services with so many tasks each, all on `host`; addresses from `block`, virtual ones from its upper half. */
function population(block, host, services, tasks) {
  const of = (s) =>
    Array.from({ length: tasks }, (_, t) =>
      endpoint(`s${s}.${t}`, host, addressAt(block, 1000 + s * tasks + t), { serviceId: `s${s}` }),
    )
  const all = Array.from({ length: services }, (_, s) => s)
  return { services: all.map((s) => service(`s${s}`, addressAt(block, 40_000 + s))), endpoints: all.flatMap(of) }
}

async function withHosts(count, fn) {
  const lab = await Lab.open(count)
  try {
    await joinAll(lab.hosts)
    return await fn(lab)
  } finally {
    await lab.close()
  }
}

/** Connections through a virtual address among 10 and among 5,000 services. */
export async function services(pairs) {
  await withHosts(2, async ({ hosts: [here, there] }) => {
    const measures = {}
    for (const [i, count] of [10, 5000].entries()) {
      const block = 20 + i
      const id = `ov${count}`.padEnd(25, 'a')
      const net = overlayNetwork({ id, name: `of${count}`, subnet: `10.${block}.0.0/16`, vni: 5000 + i })
      const { services, endpoints } = population(block, there, count - 1, 1)
      const own = [
        endpoint('web', there, addressAt(block, 10), { serviceId: 'web' }),
        endpoint('client', here, addressAt(block, 11)),
      ]
      const vip = addressAt(block, 60_000)
      for (const h of [here, there]) await h.service.ensureSwarmNetwork(net)
      const server = await there.container(`web${count}`, id, { address: own[0].address })
      const client = await here.container(`client${count}`, id, { address: addressAt(block, 11) })
      for (const h of [here, there])
        await h.service.applyNetworkUpdate(
          fullUpdate(net, 1, { services: [...services, service('web', vip)], endpoints: [...endpoints, ...own] }),
        )
      await serve(server.netns)
      measures[`connect among ${count} services`] = () => connectMicroseconds(client.netns, vip, CONNECTS)
    }
    const figures = await withLock(pairs, measures)
    list(figures, 'µs', 1)
    compare(figures, 'among 5,000 services / among 10', Object.keys(figures).reverse(), 1.1, true)
  })
}

/** What the kernel takes for the table of one container, without all that a daemon does around it: a few seconds, and no lab. */
export async function tables(changes) {
  const native = loadNetNative()
  const dir = mkdtempSync(join(tmpdir(), 'shoal-bench-'))
  const paths = Array.from({ length: 10 }, (_, i) => join(dir, `${i}`))
  const dns = { address: '127.0.0.11', port: 40053 }
  const backends = (s) => [0, 1, 2, 3, 4].map((t) => addressAt(20, 1000 + 5 * s + t))
  const all = Array.from({ length: 1000 }, (_, s) => ({ virtualIp: addressAt(20, 40_000 + s), backends: backends(s) }))
  /** The first services have lost a task each. */
  const after = (n) =>
    containerTable('shoal', dns, [
      ...all.slice(0, n).map((s) => ({ ...s, backends: s.backends.slice(1) })),
      ...all.slice(n),
    ])
  const { sets } = after(0)
  const send = async (commands) => {
    const batch = tableBatch(commands, sets)
    const begun = performance.now()
    const refused = (await native.netBatch(paths, batch)).filter((code) => code !== '')
    if (refused.length > 0) throw new Error(`a table was refused: ${refused[0]}`)
    return (performance.now() - begun) / paths.length
  }
  try {
    for (const path of paths) await native.netnsCreate(path, {})
    await send(renderReplace(containerTable('shoal', dns, [])))
    const whole = await send(renderReplace(after(0)))
    await send(renderDifference(after(0), after(1))) // has a chain in it that the others find there
    const single = []
    for (let i = 1; i <= changes; i++) single.push(await send(renderDifference(after(i), after(i + 1))))
    console.log(
      `one container's table, one transaction each: 1,000 services of 5 tasks ${whole.toFixed(1)} ms, one changed task ${median(single).toFixed(3)} ms`,
    )
  } finally {
    for (const path of paths) await native.netnsDelete(path)
    rmSync(dir, { recursive: true })
  }
}

const memoryMb = (pid) => Number(/VmRSS:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))[1]) / 1000

/** Milliseconds of processor time of a process so far, in steps of 10. */
function processorMs(pid) {
  const stat = readFileSync(`/proc/${pid}/stat`, 'utf8')
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
  return 10 * (Number(fields[11]) + Number(fields[12]))
}

/** 1,000 services of 5 tasks on a node with 100 containers, all on one network. The tasks' node is only spoken of: a machine has one daemon. */
export async function node(changes) {
  await withHosts(1, async ({ hosts: [here] }) => {
    const there = { name: 'there', address: '10.88.0.12' }
    await here.service.applyMembers(membersOf([here, there]))
    const net = overlayNetwork({ subnet: '10.20.0.0/16' })
    await here.service.ensureSwarmNetwork(net)
    for (let i = 0; i < 100; i++) await here.container(`c${i}`, OVERLAY, { address: addressAt(20, 10 + i) })
    const before = memoryMb(here.pid)
    const all = population(20, there, 1000, 5)
    const begun = processorMs(here.pid)
    const whole = await here.timed('applyNetworkUpdate', fullUpdate(net, 1, all))
    const used = [processorMs(here.pid) - begun]
    const loaded = memoryMb(here.pid)
    const single = []
    for (let i = 0; i < FIRST + changes; i++) {
      if (i === FIRST) used.push(processorMs(here.pid))
      const task = { ...all.endpoints[i * 7], ready: false }
      single.push(await here.timed('applyNetworkUpdate', change(OVERLAY, i + 1, { endpoints: [task] })))
    }
    used.push(processorMs(here.pid))
    const replaced = []
    for (let i = 0; i < changes; i++) {
      const old = all.endpoints[i * 7 + 3]
      const next = { ...old, id: `next${i}`, address: addressAt(20, 30_000 + i) }
      const update = change(OVERLAY, FIRST + changes + i + 1, { removedEndpoints: [old.id], endpoints: [next] })
      replaced.push(await here.timed('applyNetworkUpdate', update))
    }
    const started = performance.now()
    await here.container('late', OVERLAY, { address: addressAt(20, 200) })
    const joined = performance.now() - started
    console.log(
      `1,000 services of 5 tasks, 100 containers: ${whole.toFixed(0)} ms from scratch (goal 1,000), one changed task ${median(single.slice(FIRST)).toFixed(1)} ms (goal 10), one replaced ${median(replaced).toFixed(1)} ms`,
    )
    console.log(
      `of processor time: ${used[0]} ms from scratch, ${((used[2] - used[1]) / changes).toFixed(1)} ms one changed task`,
    )
    console.log(
      `a container that joins ${joined.toFixed(0)} ms; memory ${before.toFixed(0)} MB before, ${loaded.toFixed(0)} MB with them`,
    )
  })
}
