// Runs the exercises of docs/manual/lab.md: the blocks that are marked `lab`, in their order.
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import test from 'ava'
import { WEB_CHANGES, webRootfs } from '../../src/lab/index.js'
import { call, clock, type Lab, lab, SHOALD } from '../integration/support.js'
import { LabCommand, SHOAL } from '../lab/support.js'
import { freePort } from '../support/free-port.js'
import { run } from '../support/run.js'
import { fits } from './expected-output.js'
import { commandsOf, kindOf } from './marks.js'
import { readPage } from './pages.js'
import { blocksWithSetup } from './setup.js'

const EVENTUALLY_MS = 120_000
const exercises = new LabCommand('labex', '10.93.50')
/** Its only host is the machine's engine. */
let machine: Lab | undefined

test.after.always(() => Promise.all([exercises.close(), machine?.down()]))

test('the five exercises do what the manual says', async (t) => {
  t.timeout(900_000)
  await exercises.run('down')
  machine = await lab('labsrc', '10.93.51', 1, 0)
  const { socket } = machine.host('m1')
  const changes = [...WEB_CHANGES, 'STOPSIGNAL KILL'].map((c) => `changes=${encodeURIComponent(c)}`).join('&')
  await call(socket, 'POST', `/images/create?fromSrc=-&repo=nginx&tag=1.29&${changes}`, { stream: webRootfs() })
  mkdirSync(join(exercises.dir, 'new/usr/bin'), { recursive: true })
  symlinkSync(SHOALD, join(exercises.dir, 'new/usr/bin/shoald'))
  const port = await freePort()
  const adapt = (text: string): string =>
    exercises.adapt(text, port).replace(/shoal lab up\b/, `DOCKER_HOST=unix://${socket} $&`)
  const env = { ...exercises.env, DOCKER_HOST: '', PATH: `${dirname(SHOAL)}:${process.env.PATH}` }
  const page = readPage('docs/manual/lab.md')
  t.is(page.titles.slice(page.titles.indexOf('Exercises') + 1).length, 5)
  let count = 0
  for (const block of blocksWithSetup(page.path)) {
    if (kindOf(block) === 'file') writeFileSync(join(exercises.dir, block.marks[0]!), adapt(block.text))
    if (kindOf(block) !== 'lab') continue
    for (const { command, output } of commandsOf(block)) {
      const deadline = clock.monotonic() + (block.marks.includes('eventually') ? EVENTUALLY_MS : 0)
      for (count++; ; await clock.sleep(500)) {
        const r = await run('sh', ['-ec', adapt(command)], { env, cwd: exercises.dir, timeout: 300_000 })
        if (r.status === 0 && (output === null || fits(output, r.stdout))) break
        if (clock.monotonic() < deadline) continue
        const tasks = await run(SHOAL, ['service', 'ps', '--no-trunc', 'web'], { env })
        const state = (await exercises.run('ls')).stdout + tasks.stdout
        t.fail(
          `${block.page}:${block.line}: ${command}\nended with ${r.status} and printed\n${r.stdout}${r.stderr}\n${state}`,
        )
      }
    }
  }
  t.true(count > 20, `${count} commands`)
  t.deepEqual(exercises.kernelObjects(), [])
  t.is((await run(SHOAL, ['context', 'ls', '--quiet'], { env })).stdout, 'default\n')
})
