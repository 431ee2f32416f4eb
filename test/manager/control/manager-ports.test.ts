import test from 'ava'
import { EndpointSpec, ManagerStatus, PortConfig, PortProtocol, PublishMode, ServiceSpec } from '#proto'
import { checkManagerPorts } from '../../../src/manager/control/manager-ports.js'
import { ControlLab } from './lab.js'

const publishing = (port: Partial<PortConfig>): ServiceSpec =>
  ServiceSpec.create({ endpoint: EndpointSpec.create({ ports: [PortConfig.create({ targetPort: 80, ...port })] }) })

test("a manager's port is refused for the routing mesh, unless the service has it already", async (t) => {
  const lab = await ControlLab.create()
  await lab.node({ managerStatus: ManagerStatus.create({ address: '192.0.2.1:2400' }) }, { hostname: 'm1' })
  const view = lab.store.view()
  const taken = publishing({ publishedPort: 2400 })
  t.throws(() => checkManagerPorts(view, taken, null), { message: /^port '2400' .* manager on m1: publish another/ })
  t.notThrows(() => checkManagerPorts(view, taken, taken))
  for (const other of [{ publishedPort: 2377 }, { protocol: PortProtocol.UDP }, { publishMode: PublishMode.HOST }])
    t.notThrows(() => checkManagerPorts(view, publishing({ publishedPort: 2400, ...other }), null))
})
