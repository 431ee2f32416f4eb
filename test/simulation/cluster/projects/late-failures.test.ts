import test from 'ava'
import { simulate } from '../run.js'
import { LATE_FAILURES, type LateFailureScenario } from './late-failures/scenarios.js'

for (const { title, hosts = ['m1'], run } of Object.values<LateFailureScenario>(LATE_FAILURES))
  test.serial(title, (t) => t.notThrowsAsync(simulate({ hosts }, run)))
