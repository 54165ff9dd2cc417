"""A2A agents written with the SDK: its introductory one, and one that does as its input says."""

import asyncio
from queue import SimpleQueue

from a2a.helpers import new_data_part, new_task_from_user_message, new_text_message, new_text_part
from a2a.server.agent_execution import AgentExecutor
from a2a.server.request_handlers import DefaultRequestHandler
from a2a.server.routes import create_agent_card_routes, create_jsonrpc_routes, create_rest_routes
from a2a.server.tasks import InMemoryTaskStore, TaskUpdater
from a2a.types import a2a_pb2 as a2a
from a2a.utils.errors import InvalidParamsError
from starlette.applications import Starlette


async def begin(context, queue):
    task = new_task_from_user_message(context.message)
    await queue.enqueue_event(task)
    return TaskUpdater(queue, task.id, task.context_id)


class HelloWorld(AgentExecutor):
    async def execute(self, context, event_queue):
        task = await begin(context, event_queue)
        await task.start_work(new_text_message("Processing request..."))
        await task.add_artifact([new_text_part("Hello, World!")], name="result")
        await task.complete()

    async def cancel(self, context, event_queue):
        raise Exception("cancel not supported")


class Obedient(AgentExecutor):
    def __init__(self):
        self.inputs = []
        self.cancelled = SimpleQueue()
        self.gate = SimpleQueue()

    async def execute(self, context, event_queue):
        self.inputs.append(text := context.get_user_input())
        if text == "message":
            return await event_queue.enqueue_event(new_text_message("a reply"))
        if text == "invalid":
            raise InvalidParamsError("no such city")
        task = await begin(context, event_queue)
        reason = task.new_agent_message([new_text_part("the reason")])
        match text.split():
            case ["state", state]:
                return await task.update_status(a2a.TaskState.Value(f"TASK_STATE_{state}"), reason)
            case ["raise"]:
                raise OSError("the disk is full")
            case ["nothing"]:
                pass
            case ["wait"]:
                await task.start_work(reason)
                await asyncio.Event().wait()
            case ["chunks"]:
                await task.add_artifact([new_text_part("one ")], "text")
                await asyncio.to_thread(self.gate.get, timeout=60)
                await task.add_artifact([new_text_part("two")], "text", append=True)
            case ["mixed"]:
                await task.add_artifact([new_text_part("see")])
                await task.add_artifact([new_data_part({"n": 1})])
            case ["revised"]:
                await task.add_artifact([new_text_part("draft")], "text")
                await task.add_artifact([new_text_part("final")], "text")
            case _:
                await task.add_artifact(list(context.message.parts))
        return await task.complete()

    async def cancel(self, context, event_queue):
        self.cancelled.put(context.task_id)
        await TaskUpdater(event_queue, context.task_id, context.context_id).cancel()


def make_app(
    executor, url, binding="JSONRPC", version="1.0", streaming=True, modes=("text/plain",)
):
    card = a2a.AgentCard(
        name="Hello World Agent",
        description="Just a hello world agent",
        version="1.0.0",
        default_input_modes=modes,
        default_output_modes=modes,
        capabilities=a2a.AgentCapabilities(streaming=streaming),
        supported_interfaces=[
            a2a.AgentInterface(url=f"{url}/a2a", protocol_binding=binding, protocol_version=version)
        ],
    )
    handler = DefaultRequestHandler(executor, InMemoryTaskStore(), card)
    is_former = version == "0.3"
    return Starlette(
        routes=[
            *create_agent_card_routes(card),
            *create_jsonrpc_routes(handler, "/a2a", enable_v0_3_compat=is_former),
            *create_rest_routes(handler, enable_v0_3_compat=is_former, path_prefix="/a2a"),
        ]
    )
