import test from 'ava'
import { Findings, signatureOf } from './findings.js'

test('failures that differ only in stacks, IDs and numbers are one group', (t) => {
  const findings = new Findings()
  const add = (seed: number, check: string, message: string) => findings.add(signatureOf({ check, message }), seed)
  add(1, 'running', 'shop_web does not run')
  add(2, 'writes', 'shop_eu_db on m1 lacks row 12 in copy 1e7611c8')
  add(3, 'writes', 'blog_db on w1 lacks row 7 in copy ab34e')
  t.deepEqual(findings.lines(), [
    '2 times, first with seeds 2 3: writes: STACK_db on N lacks row N in copy N',
    '1 times, first with seeds 1: running: STACK_web does not run',
  ])
})
