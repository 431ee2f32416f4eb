// Runs the README's swarm: its blocks that are marked `lab`, from the checkout's directory.
import test from 'ava'
import { until } from '../integration/support.js'
import { LabCommand } from '../lab/support.js'
import { freePort } from '../support/free-port.js'
import { requireRoot } from '../support/root.js'
import { run } from '../support/run.js'
import { kindOf } from './marks.js'
import { readPage } from './pages.js'

const lab = new LabCommand('readme', '10.93.157')

test.serial.before(requireRoot)
test.after.always(() => lab.close())

test("the README's commands form a swarm whose service survives a power failure", async (t) => {
  t.timeout(600_000)
  await lab.run('down')
  const port = await freePort()
  const blocks = readPage('README.md').blocks.filter((block) => kindOf(block) === 'lab')
  t.is(blocks.length, 3)
  const [create, inspect, remove] = blocks.map(({ text }) => lab.adapt(text, port)) as [string, string, string]
  // The reader stays in one shell.
  const exported = create.match(/^export .*\n/gm)!.join('')
  const shell = async (script: string): Promise<string> => {
    const { status, stdout, stderr } = await run('sh', ['-ec', exported + script], { env: lab.env, timeout: 300_000 })
    if (status !== 0) throw new Error(`${script}\nended with ${status} and printed\n${stdout}${stderr}`)
    return stdout
  }

  // In place of the reader's pause, the test waits for the result.
  await shell(create.replace(/^sleep \d+$/m, ''))
  const output = await until('six replicas run on m1 and w2', 120, async () => {
    const text = await shell(inspect)
    return text.match(/ (m1|w2) +Running +Running /g)?.length === 6 && text
  })
  t.regex(output, / w1 +Shutdown /)
  t.regex(output, /It swims/)

  await shell(remove)
  t.deepEqual(lab.kernelObjects(), [])
})
