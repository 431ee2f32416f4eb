// The classification of every field of a network, secret and config (docs/reference/deployers.md).
import type { Annotations, ConfigSpec, NetworkSpec, SecretSpec } from '#proto'
import { checkLabels } from './labels.js'
import { keysOf, oneOf, type Rules, refused } from './rules.js'
import type { StackScope } from './scope.js'

/** The name is checked only when the object is created. */
export const ANNOTATIONS: Rules<Annotations, StackScope> = {
  name: 'allowed',
  labels: { name: 'Labels', check: checkLabels },
}

export const NETWORK: Rules<NetworkSpec, StackScope> = {
  annotations: { name: '', fields: ANNOTATIONS },
  driverConfig: {
    name: '',
    fields: {
      name: oneOf('Driver', ['overlay']),
      options: keysOf('Options', ['encrypted', 'com.docker.network.driver.mtu']),
    },
  },
  ipv6Enabled: 'allowed',
  internal: 'allowed',
  ipam: {
    name: 'IPAM',
    fields: {
      driver: { name: '', fields: { name: oneOf('Driver', ['default']), options: refused('Options') } },
      configs: {
        name: 'Config',
        fields: { subnet: 'allowed', range: 'allowed', gateway: 'allowed', reserved: 'allowed' },
      },
    },
  },
  attachable: 'allowed',
  ingress: refused('Ingress'),
  configFrom: refused('ConfigFrom'),
  ipv4Disabled: 'allowed',
  gateway: refused('Gateway'),
}

export const CONFIG: Rules<ConfigSpec, StackScope> = {
  annotations: { name: '', fields: ANNOTATIONS },
  data: 'allowed',
  // A template can read only the secrets and configs that its task mounts.
  templating: { name: 'Templating', fields: { name: 'allowed', options: 'allowed' } },
}

export const SECRET: Rules<SecretSpec, StackScope> = {
  annotations: { name: '', fields: ANNOTATIONS },
  data: 'allowed',
  templating: { name: 'Templating', fields: { name: 'allowed', options: 'allowed' } },
  driver: refused('Driver'),
}
