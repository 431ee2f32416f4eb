// npm run soak -- lab-shop [ARCHIVE]: starts examples/shop/lab.yaml with one command, then switches its workers off in turn.
// The shop's images are built first, and kept in ARCHIVE for later runs. SHOAL names the command of an installed package.
import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import { LabCommand, SHOAL } from '../lab/support.js'
import { run, start } from '../support/run.js'
import { fetchPackages, Shop } from './shop/shop.js'
import { clock, lab, until } from './support.js'

/** The shop counts as recovered after this many good responses in a row. */
const IN_A_ROW = 20
const URL = 'http://127.0.0.1:8080/'

const archive = process.argv[2]
const command = new LabCommand('labshop', '10.93.56')
// Its only host stands for the machine: it has the images, and the file's ports are published on its loopback.
const machine = await lab('labimg', '10.93.55', 1, 0)
const builder = new Shop(machine)
const onMachine = [`--net=/run/netns/${builder.admin.netns}`]
const variables = { BASE_IMAGE: `${machine.plan.registry}/debian`, TRAEFIK_IMAGE: `${machine.plan.registry}/traefik` }
const seconds = (since: number): string => `${((clock.monotonic() - since) / 1000).toFixed(1)} s`

async function provideImages(): Promise<void> {
  if (archive && existsSync(archive)) return void (await builder.ok(['load', '-i', archive]))
  await builder.prepareBaseImages(fetchPackages())
  await builder.ok(['compose', '-f', resolve('examples/shop/stack.yaml'), 'build'], { env: variables })
  const names = (await builder.ok(['images', '--format', '{{.Repository}}:{{.Tag}}'])).split('\n')
  if (archive) await builder.ok(['save', '-o', archive, ...names.filter((name) => /shop\/|traefik/.test(name))])
}

const succeeds = async (...args: string[]): Promise<boolean> =>
  (await run('nsenter', [...onMachine, 'curl', '-fs', '-m', '5', ...args])).status === 0

/** Requests the page and places orders until both work again and again. */
async function untilServed(what: string): Promise<void> {
  const begun = clock.monotonic()
  const count = { requests: 0, pages: 0, orders: 0, inARow: 0, lastFailure: 'none' }
  await until(`the shop is served ${what}`, 240, async () => {
    const [page, order] = await Promise.all([succeeds(URL), succeeds('-X', 'POST', `${URL}orders`)])
    count.requests++
    count.pages += Number(!page)
    count.orders += Number(!order)
    count.inARow = page && order ? count.inARow + 1 : 0
    if (count.inARow === 0) count.lastFailure = `after ${seconds(begun)}`
    return count.inARow >= IN_A_ROW
  })
  console.log(
    `${what}: of ${count.requests}, ${count.pages} pages and ${count.orders} orders failed; last failure: ${count.lastFailure}`,
  )
}

try {
  await provideImages()
  console.log('the images are built')
  const begun = clock.monotonic()
  const args = ['lab', 'up', '--file', 'examples/shop/lab.yaml', '--name', command.name, '--subnet', command.subnet]
  const env = { ...command.env, ...variables, DOCKER_HOST: `unix://${builder.admin.socket}` }
  const up = start('nsenter', [...onMachine, process.env.SHOAL ?? SHOAL, ...args], { env })
  for (const stream of [up.running.stdout, up.running.stderr]) stream!.pipe(process.stdout)
  assert.equal((await up.done).status, 0)
  console.log(`lab up took ${seconds(begun)}`)
  await untilServed('with all hosts')
  await until('Traefik serves the shop', 60, () => succeeds('http://127.0.0.1:8081/'))
  const https = ['--insecure', '--resolve', 'shop.localhost:8443:127.0.0.1', 'https://shop.localhost:8443/']
  await until('the gateway serves the shop', 60, () => succeeds(...https))
  for (const host of ['w1', 'w2']) {
    const tasks = await command.ok(
      'exec',
      host,
      'docker',
      'ps',
      '--format',
      '{{.Label "com.docker.swarm.service.name"}}',
    )
    await command.ok('kill', host)
    await untilServed(`without ${host} (${tasks.replaceAll('\n', ' ')})`)
    await command.ok('start', host)
  }
} finally {
  builder.close()
  await command.close()
  await machine.down()
}
