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
  t.is(report(5), undefined)
  t.is(report(99), undefined)
  t.is(report(150), 150)
  t.is(report(290), 150, 'the pause has not doubled')
  t.is(report(2000), 2000)
  t.is(report(2100, true), 2100, 'the volume has become slow')
  t.is(report(1000, true), 1000, 'the pause has halved')
  t.is(report(5), undefined)
})
