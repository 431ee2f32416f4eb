// npm run bench -- dashboard [NODES [TASKS [SECONDS]]]: the dashboard in Chromium, on one manager with simulated workers:
// 100 nodes and 1,000 tasks. Memory is measured during SECONDS (60) of continuous changes.
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs'
import { cpus, loadavg, tmpdir } from 'node:os'
import { join } from 'node:path'
import { launchChromium } from '../build/test/dashboard/chromium.js'
import { bundleCli } from '../scripts/bundle.mjs'
import { stageProgram } from '../scripts/package/stage.mjs'
import { call, clock, median, SHOALD, until, withLab } from './lib.mjs'

const [NODES = 100, TASKS = 1000, SECONDS = 60] = process.argv.slice(2).map(Number)
const REPLICAS = 50
if (!Number.isInteger(NODES) || NODES < 2 || !Number.isInteger(TASKS / REPLICAS) || !(TASKS > 0 && SECONDS >= 12)) {
  console.error(`usage: dashboard [NODES [TASKS [SECONDS]]], with a multiple of ${REPLICAS} tasks and at least 12 s`)
  process.exit(2)
}
const LOADS = 5
const CHANGES = 20
const STARTS = 30
const MEMORY_SAMPLES = 6
/** What the dashboard adds to a package. */
const OWN_DIRS = ['build/dashboard', 'build/src/dashboard']

const print = (name, text) => console.log(`${name.padEnd(24)} ${text}`)
const spread = (ms) => `median ${median(ms).toFixed(0)} ms, longest ${Math.max(...ms).toFixed(0)} ms of ${ms.length}`
const bytesIn = (dir) =>
  readdirSync(dir, { recursive: true })
    .map((name) => statSync(join(dir, name)))
    .reduce((sum, stat) => sum + (stat.isFile() ? stat.size : 0), 0)

/** Runs in the page before its own code. `shown` resolves with the time of the first frame with that many matches. */
function observeTasks(tasks) {
  const count = (selector) => document.querySelectorAll(selector).length
  globalThis.shown = (selector, wanted) =>
    new Promise((resolve) => {
      const check = () => {
        if (count(selector) !== wanted) return
        observer.disconnect()
        // The timer runs after the frame was rendered.
        requestAnimationFrame(() => setTimeout(() => resolve(Date.now())))
      }
      const observer = new MutationObserver(check)
      observer.observe(document, { subtree: true, childList: true, attributes: true })
      check()
    })
  globalThis.firstPicture = globalThis.shown('[data-task-id]', tasks).then((now) => now - performance.timeOrigin)
}

async function scale(manager, name, Replicas) {
  const { ID, Version, Spec } = await call(manager.socket, 'GET', `/services/${name}`)
  const sentMs = Date.now()
  await call(manager.socket, 'POST', `/services/${ID}/update?version=${Version.Index}`, {
    body: { ...Spec, Mode: { Replicated: { Replicas } } },
  })
  return sentMs
}

async function createServices(lab, manager) {
  for (let i = 0; i < TASKS / REPLICAS; i++)
    await call(manager.socket, 'POST', '/services/create', {
      body: {
        Name: `s${i}`,
        Mode: { Replicated: { Replicas: REPLICAS } },
        TaskTemplate: {
          ContainerSpec: { Image: `${lab.plan.registry}/web:1` },
          Placement: { Constraints: ['engine.labels.shoal.simulated==true'] },
        },
      },
    })
  await until('all tasks run', 120, async () => {
    const services = await call(manager.socket, 'GET', '/services?status=true')
    return services.every((s) => s.ServiceStatus.RunningTasks === REPLICAS) || clock.sleep(200)
  })
}

/** Each in a new browser context, so with empty caches. Returns the last page. */
async function measureLoads(browser, link) {
  const times = []
  for (;;) {
    const page = await browser.newPage({ viewport: { width: 1920, height: 1080 } })
    await page.addInitScript(observeTasks, TASKS)
    await page.goto(link)
    if (times.push(await page.evaluate('firstPicture')) === LOADS) {
      print('first picture', `${spread(times)} (target: 1000 ms), from navigation to the frame with all tasks`)
      return page
    }
    await page.close()
  }
}

/** From sending an update to the manager until the frame with the new task. */
async function measureChanges(page, manager) {
  const times = []
  const shown = (selector, count) => page.evaluate(([s, n]) => globalThis.shown(s, n), [selector, count])
  for (let i = 1; i <= CHANGES; i++) {
    await page.evaluate((count) => {
      globalThis.next = globalThis.shown('[data-task-id]', count)
    }, TASKS + i)
    const sentMs = await scale(manager, 's0', REPLICAS + i)
    times.push((await page.evaluate('next')) - sentMs)
    await shown('[data-task-id][data-state=running]', TASKS + i)
    await clock.sleep(300)
  }
  print('a change is visible', `${spread(times)} (target: 200 ms), from the API request to the frame with the new task`)
  await scale(manager, 's0', REPLICAS)
}

/** Removes and creates 20 tasks of one service after the other, five times a second. */
async function measureMemory(page, manager, serverPid) {
  const devtools = await page.context().newCDPSession(page)
  const samples = { heap: [], nodes: [], server: [] }
  let rounds = 0
  for (let i = 0; i < MEMORY_SAMPLES; i++) {
    for (const end = performance.now() + (1000 * SECONDS) / MEMORY_SAMPLES; performance.now() < end; rounds++)
      for (const replicas of [REPLICAS - 20, REPLICAS]) {
        await scale(manager, `s${rounds % (TASKS / REPLICAS)}`, replicas)
        await clock.sleep(100)
      }
    await page.evaluate((count) => globalThis.shown('[data-task-id][data-state=running]', count), TASKS)
    await devtools.send('HeapProfiler.collectGarbage')
    samples.heap.push(((await devtools.send('Runtime.getHeapUsage')).usedSize / 1e6).toFixed(1))
    samples.nodes.push((await devtools.send('Memory.getDOMCounters')).nodes)
    const resident = /VmRSS:\s+(\d+)/.exec(readFileSync(`/proc/${serverPid}/status`, 'utf8'))[1]
    samples.server.push(((resident * 1024) / 1e6).toFixed(0))
  }
  print('memory', `${MEMORY_SAMPLES} samples while ${rounds * 20} tasks were replaced in ${SECONDS} s (target: flat)`)
  print('  page, heap after GC', `${samples.heap.join(', ')} MB`)
  print('  page, DOM nodes', samples.nodes.join(', '))
  print('  server, resident', `${samples.server.join(', ')} MB`)
}

async function measurePage(lib) {
  const options = { name: 'bdash', subnet: '10.89.8', simulated: NODES - 1, engine: SHOALD }
  await withLab(options, async (lab) => {
    const [manager] = lab.plan.hosts
    await createServices(lab, manager)
    const server = spawn(join(lib, 'bin/shoal'), ['-H', `unix://${manager.socket}`, 'dashboard'], {
      stdio: ['ignore', 'pipe', 'ignore'],
    })
    let browser
    try {
      const [link] = await once(server.stdout, 'data', { signal: AbortSignal.timeout(60_000) })
      browser = await launchChromium()
      const page = await measureLoads(browser, String(link).trim())
      await measureChanges(page, manager)
      await measureMemory(page, manager, server.pid)
    } finally {
      server.kill()
      await browser?.close()
    }
  })
}

/** Compares the packaged command with a copy that has neither the page nor the server. */
function measureStart(lib, without) {
  cpSync(lib, without, { recursive: true, filter: (path) => !path.includes('build/native') })
  for (const dir of OWN_DIRS) rmSync(join(without, dir), { recursive: true })
  const { NODE_EXTRA_CA_CERTS: _, ...env } = process.env
  const start = (top) => {
    const begun = performance.now()
    const { status, stderr } = spawnSync(join(top, 'bin/shoal'), ['service', '--help'], { env })
    if (status !== 0) throw new Error(`shoal service --help: ${stderr}`)
    return performance.now() - begun
  }
  const pairs = Array.from({ length: STARTS }, () => [start(lib), start(without)])
  const [ours, bare] = [0, 1].map((i) => median(pairs.map((pair) => pair[i])).toFixed(1))
  print(
    'start of shoal',
    `${ours} ms, and ${bare} ms without the dashboard's files; ${STARTS} pairs (target: no slower)`,
  )
}

console.log(`${NODES} nodes, ${TASKS} tasks; ${cpus().length} cores, load ${loadavg()[0].toFixed(1)}`)
const dir = mkdtempSync(join(tmpdir(), 'shoal-bench-'))
try {
  const lib = join(dir, 'lib')
  await stageProgram({ arch: process.arch, lib, node: [process.execPath] })
  const added = OWN_DIRS.reduce((sum, own) => sum + bytesIn(join(lib, own)), 0)
  print('added to the package', `${(added / 1e6).toFixed(2)} MB, not compressed (target: at most 1.5 MB)`)
  measureStart(lib, join(dir, 'without'))
  const bundled = await bundleCli(join(dir, 'cli'))
  const kilobytes = (files) => (files.reduce((sum, file) => sum + statSync(file).size, 0) / 1e3).toFixed(0)
  const sources = bundled.filter((file) => existsSync(file))
  const own = sources.filter((file) => file.includes('/dashboard/'))
  print('', `the dashboard has ${kilobytes(own)} kB of the ${kilobytes(sources)} kB of modules in the command's bundle`)
  await measurePage(lib)
} finally {
  rmSync(dir, { recursive: true, force: true })
}
