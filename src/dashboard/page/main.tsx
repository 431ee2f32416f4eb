import { render } from 'preact'
import { clusterStore, followChanges } from './state/connection.js'
import { useStore } from './state/store.js'

function Tasks() {
  const { tasks, services, nodes } = useStore(clusterStore)
  return (
    <ul>
      {[...tasks.values()].map((task) => (
        <li key={task.id} data-task-id={task.id} data-state={task.state}>
          {services.get(task.serviceId)?.name}.{task.slot} on {nodes.get(task.nodeId)?.hostname}: {task.state}
        </li>
      ))}
    </ul>
  )
}

void followChanges()
render(<Tasks />, document.getElementById('app')!)
