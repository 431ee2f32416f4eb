import test from 'ava'
import { CopyState, VolumeCopy } from '#proto'
import { SizeReporter } from '../../../src/worker/volumes/size-reporter.js'

test('pauses change a report only when they double or halve, or the volume becomes slow', (t) => {
  const reporter = new SizeReporter()
  const copy = VolumeCopy.create({ name: 'db', state: CopyState.COPY_ACTIVE })
  const report = (longestWriteMs: number, isSlow = false): number | undefined => {
    const pauses = { longestFreezeMs: 10, longestWriteMs, isSlow, freezes: longestWriteMs, frozenMs: 0 }
    const status = { sizeBytes: 1000, usedBytes: 0, availableBytes: 1000, mountError: '', pauses }
    return reporter.withSizes([copy], new Map([['db', status]]), new Map())[0]!.size!.pauses?.longestWriteMs
  }
  t.deepEqual(
    [report(5), report(99), report(150), report(290), report(2000), report(2100, true), report(1000, true), report(5)],
    [undefined, undefined, 150, 150, 2000, 2100, 1000, undefined],
  )
})
