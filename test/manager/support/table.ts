// Table-driven tests of what the manager decides in a given state. No loop runs, so a case takes about a millisecond.

import test from 'ava'
import { ShoalError } from '../../../src/common/index.js'
import type { Feature } from '../../../src/manager/feature/index.js'
import type { ProblemRule } from '../../../src/manager/problems/index.js'
import { createStore, type Transaction } from '../../../src/manager/store/index.js'
import { FakeClock } from './fake-clock.js'
import { all, type Change, cluster, earlier, NOW, node } from './state.js'

/** By title: the expected result, and how the state differs. A pattern matches the result's text, or "refused: MESSAGE". */
export type Cases = Record<string, [expected: unknown, ...changes: Change[]]>

/** Each case begins with the nodes m1, w1, w2 and w3, and the `given` changes. */
export function testTable(title: string, given: readonly Change[], decide: Change, cases: Cases): void {
  test(title, async (t) => {
    for (const [name, [expected, ...changes]] of Object.entries(cases)) {
      const tx = createStore({ clock: new FakeClock(NOW) }).dryRun()
      all(earlier(60, cluster(), ...['m1', 'w1', 'w2', 'w3'].map((id) => node(id))), ...given, ...changes)(tx)
      const result = await (async () => decide(tx))().catch((error) => {
        if (error instanceof ShoalError) return `refused: ${error.message}`
        throw error
      })
      if (expected instanceof RegExp) t.regex(String(result), expected, name)
      else t.deepEqual(result, expected, name)
    }
  })
}

let ids = 0
export const newId = (): string => `new${++ids}`

/** One line for each problem. */
export const problemsOf =
  (rules: readonly ProblemRule[] = []) =>
  (tx: Transaction): string =>
    rules
      .flatMap((rule) => rule(tx, NOW))
      .map((p) => `${p.isCritical ? 'critical ' : ''}${p.kind} ${p.subject.name}: ${p.cause}; ${p.remedy}`)
      .join('\n')

/** Runs the feature's checks on the last change of the service, and returns the warnings. */
export const admissionOf =
  ({ admission }: Pick<Feature, 'admission'>, name: string, isRollback = false) =>
  (tx: Transaction): string => {
    const next = tx.get('service', name)!
    const old = next.previousSpec && { ...next, spec: next.previousSpec }
    const otherServices = () => tx.list('service').filter(({ id }) => id !== name)
    admission?.validateService?.(tx, { old, next, isRollback, caller: null, nowMs: NOW, otherServices })
    return admission?.serviceWarnings?.(tx, next).join('\n') ?? ''
  }
