// node bench/build/no-engine.mjs SOCKET: BuildKit's services without a builder behind them. It reads the build file, as every engine must, and
// has each result at once: what docker's client takes with it no engine can shorten.
import { createHash } from 'node:crypto'
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createFrontend } from '../../build/src/build/index.js'
import { createBuildKit } from '../../build/src/buildkit/index.js'
import { nullLogger, systemClock } from '../../build/src/common/index.js'

const root = mkdtempSync(join(tmpdir(), 'shoal-no-engine-'))
const id = `sha256:${createHash('sha256').update('nothing').digest('hex')}`
const platform = { os: 'linux', architecture: process.arch === 'arm64' ? 'arm64' : 'amd64' }
const solve = async (plan, { progress }) => {
  for (const [i, step] of plan.steps.entries()) {
    const digest = `sha256:${createHash('sha256').update(`${i} ${step.name}`).digest('hex')}`
    progress.start({ id: digest, name: step.name, inputs: [] })
    progress.end(digest, { isCached: true, error: '' })
  }
  return { plan, diffIds: [id], withFiles: (fn) => fn(root), release: () => {} }
}
const solver = {
  start: async () => {},
  stop: async () => {},
  platforms: async () => [platform],
  usage: async () => [],
  prune: async () => [],
  solve,
  solveAll: (plans, options) => Promise.all(plans.map((plan) => solve(plan, options))),
  outputs: { member: async () => null },
  exportImage: async (_, { names }) => ({ id, repoTags: names }),
}
const images = { get: async () => ({ id, config: { ...platform, rootfs: { type: 'layers', diff_ids: [id] } } }) }
const buildkit = createBuildKit(
  {
    root,
    layerTool: new URL('../../build/native/shoal-layer', import.meta.url).pathname,
    version: '0',
    hasContainerdStore: () => false,
    hostGateway: () => '',
  },
  { frontend: createFrontend(), solver, images, clock: systemClock, logger: nullLogger },
)
await buildkit.start()

const server = createServer((request, response) => {
  response.setHeader('Api-Version', '1.45').setHeader('Builder-Version', '2').setHeader('Ostype', 'linux')
  const answers = {
    version: { Version: '26.1.5', ApiVersion: '1.45', MinAPIVersion: '1.24', Os: 'linux', Arch: platform.architecture },
    info: { ID: 'none', OSType: 'linux', Driver: 'none', DriverStatus: [] },
  }
  const answer = answers[request.url.split('/').at(-1)]
  response.end(answer ? JSON.stringify(answer) : 'OK')
})
server.on('upgrade', (request, socket) => {
  socket.write('HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n', () =>
    request.url.endsWith('/grpc') ? buildkit.serve(socket) : buildkit.attach(request.headers, socket),
  )
})
server.listen(process.argv[2], () => console.log('ready'))
process.once('SIGTERM', async () => {
  await buildkit.stop()
  rmSync(root, { recursive: true, force: true })
  process.exit()
})
