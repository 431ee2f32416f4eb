import type { TaskSpec } from '#proto'
import { withoutLatest } from '../../common/rules/volume-driver.js'
import type { ServiceContext } from './context.js'
import { grantedValues } from './grants.js'
import { at } from './labels.js'
import { checkHostPath } from './mounts.js'
import { ADMIN_ONLY, type Rules } from './rules.js'
import { type Denial, denied, needsGrant, type StackScope, shown } from './scope.js'

/** Other drivers connect from the host's network, or read its files. */
const LOG_DRIVERS = ['json-file', 'local', 'none']
const LOG_OPTIONS = [
  'compress',
  'env',
  'env-regex',
  'labels',
  'labels-regex',
  'max-buffer-size',
  'max-file',
  'max-size',
  'mode',
  'tag',
]
/** Options whose value is a file of the host. */
const FILE_OPTION = /-(tls-ca-cert|tls-cert|tls-key|capath|file)$/
const UNIX_ADDRESS = /^\s*unix(?:gram)?:\/\/(.*)$/is

/** The log drivers that a deployer may use. A granted one may have any options, but for paths of the host. */
export const LOG_DRIVER: Rules<NonNullable<TaskSpec['logDriver']>, ServiceContext> = {
  name: {
    name: 'Name',
    check: (name, { scope }) =>
      needsNoGrant(name) || grantedValues(scope.view, scope.stack, 'log-driver').includes(withoutLatest(name))
        ? []
        : needsGrant('log-driver', name, `log driver ${shown(name)} is not granted`),
  },
  options: {
    name: 'Options',
    check: (options, { scope }, { name }) =>
      Object.entries(options)
        .filter(([key]) => !LOG_OPTIONS.includes(key))
        .flatMap(([key, value]) => at(key, needsNoGrant(name) ? denied(ADMIN_ONLY) : checkOption(key, value, scope))),
  },
}

const needsNoGrant = (driver: string): boolean => driver === '' || LOG_DRIVERS.includes(driver)

function checkOption(key: string, value: string, scope: StackScope): Denial[] {
  const path = FILE_OPTION.test(key) ? value : UNIX_ADDRESS.exec(value)?.[1]
  return path ? checkHostPath(path, { isReadOnly: true, what: 'the host path' }, scope) : []
}
