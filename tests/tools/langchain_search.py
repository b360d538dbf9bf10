"""Uses LangChain's vector store as its documentation shows. The environment names the endpoint."""

import time

from langchain_aws.vectorstores.dynamodb import DynamoDBVectorStore
from langchain_core.embeddings import DeterministicFakeEmbedding

store = DynamoDBVectorStore(table_name="langchain", embedding=DeterministicFakeEmbedding(size=384))
texts = [f"document {number}" for number in range(300)]
ids = store.add_texts(texts, [{"page": number} for number in range(300)])


def await_result(is_expected: bool) -> None:
    deadline = time.monotonic() + 60
    while ([it.page_content for it in store.similarity_search(texts[7], k=1)] == [texts[7]]) != is_expected:
        assert time.monotonic() < deadline
        time.sleep(0.1)


await_result(True)
[(document, relevance)] = store.similarity_search_with_relevance_scores(texts[7], k=1)
assert (document.id, document.metadata, round(relevance, 4)) == (ids[7], {"page": 7}, 1)
store.delete([ids[7]])
await_result(False)
