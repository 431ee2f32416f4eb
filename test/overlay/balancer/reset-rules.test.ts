// The rule that resets connections to gone tasks, in a namespace of the test's own.
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { nullLogger } from '../../../src/common/index.js'
import { containerTable, REMOVED_TTL_MS } from '../../../src/overlay/balancer/container-table.js'
import { ResetRules } from '../../../src/overlay/balancer/reset-rules.js'
import { TableWriter } from '../../../src/overlay/firewall/table-writer.js'
import { loadNetNative } from '../../../src/overlay/native.js'
import { FakeClock } from '../../manager/support/fake-clock.js'
import { whyNoLab } from '../support/lab.js'

const reason = await whyNoLab()
if (reason) console.log(`skipped: ${reason}`)
const run = reason ? test.serial.skip : test.serial

for (const [family, gone, next, foreign] of [
  ['ip', '10.0.1.2', '10.0.1.3', 'fd00::2'],
  ['ip6', 'fd00::2', 'fd00::3', '10.0.1.2'],
] as const)
  run(`packets of ${family} pass a rule only from a task's end until five minutes after the last one`, async (t) => {
    const native = loadNetNative()
    const dir = mkdtempSync(join(tmpdir(), 'overlay-refusals-'))
    const netns = join(dir, 'ns')
    await native.netnsCreate(netns, {})
    t.teardown(async () => {
      await native.netnsDelete(netns)
      rmSync(dir, { recursive: true })
    })
    const clock = new FakeClock()
    const refusals = new ResetRules({ clock, log: nullLogger })
    const writer = new TableWriter(native, netns, nullLogger)
    const table = containerTable('shoal', null, [], family)
    /** The rules of chains that see every packet of the container itself. */
    const rules = async (): Promise<string[]> => {
      await writer.write(table)
      const listed = await native.netNft(netns, `list table ${family} shoal`)
      return [...listed.matchAll(/type filter hook (?!forward).*\n([^}]*)/g)].map(([, body]) => body!.trim())
    }
    const RESET = [`${family} daddr @dead reject with tcp reset`]

    await refusals.write(writer, table, [foreign], [])
    t.deepEqual(await rules(), [])
    await refusals.write(writer, table, [gone], [])
    t.deepEqual(await rules(), RESET)
    await clock.advance(REMOVED_TTL_MS - 1)
    await refusals.write(writer, table, [next], [])
    await clock.advance(REMOVED_TTL_MS - 1)
    t.deepEqual(await rules(), RESET, 'once, and for the second one')
    await clock.advance(1)
    t.deepEqual(await rules(), [])

    await refusals.write(writer, table, [gone], [])
    await writer.restore()
    await refusals.write(writer, table, [next], [])
    t.deepEqual(await rules(), RESET, 'after the table was written anew')
  })
