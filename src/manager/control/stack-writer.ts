import { AnySpec, type Service, type ServiceSpec, UpdateRequest } from '#proto'
import { type Clock, newObjectId } from '../../common/index.js'
import type { StackWriter } from '../deploys/index.js'
import type { Admission } from '../feature/index.js'
import type { Store } from '../store/index.js'
import { NetworkControl } from './networks.js'
import { removeOutdatedPayloads } from './secret-config-versions.js'
import { PayloadControl } from './secrets-configs.js'
import { ServiceControl } from './services.js'

/** The control API for deployments. Unlike a client's changes, these supersede no deployment. */
export function stackWriter(store: Store, clock: Clock, admissions: readonly Admission[]): StackWriter {
  const services = new ServiceControl(store, clock, admissions, () => {})
  const payloads = (kind: 'secret' | 'config'): PayloadControl =>
    new PayloadControl(store, kind, (tx, service, spec) => services.replaced(tx, service, spec), clock, admissions)
  const controls = { network: new NetworkControl(store), secret: payloads('secret'), config: payloads('config') }
  const update = ({ id, meta }: Service, service: ServiceSpec): UpdateRequest =>
    UpdateRequest.create({ id, version: meta!.version, spec: AnySpec.create({ service }) })
  return {
    createService: (tx, given, caller, planned) => services.createIn(tx, { id: newObjectId(), given }, caller, planned),
    updateService: (tx, service, spec, caller, planned) =>
      services.updateIn(tx, update(service, spec), caller, planned),
    storeLogin: (tx, service, spec, caller) =>
      void services.updateIn(tx, { ...update(service, spec), onlyRegistryAuth: true }, caller),
    removeService: (tx, { id }, caller) => services.removeIn(tx, id, caller),
    serviceWarnings: (view, { id }) => services.featureWarnings(view, id),
    put: (tx, { kind, spec }, caller) =>
      kind === 'network' ? controls.network.createIn(tx, spec, caller).id : controls[kind].putIn(tx, spec, caller),
    remove: (kind, id, caller) => controls[kind].remove(id, caller),
    removeOutdatedPayloads,
  }
}
