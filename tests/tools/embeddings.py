"""Embeddings of real sentences, for the benchmark of vector search."""

import re
from pathlib import Path
from typing import TypeAlias

import botocore.loaders
import numpy as np
import onnxruntime
from huggingface_hub import hf_hub_download
from numpy.typing import NDArray
from tokenizers import Tokenizer

MODEL = "Xenova/all-MiniLM-L6-v2"
Vectors: TypeAlias = NDArray[np.float32]


def sentences() -> list[str]:
    """Returns the first sentence about each AWS operation, shortest first, so that batches need little padding."""
    loader, found = botocore.loaders.Loader(), set()
    for service in loader.list_available_services("service-2"):
        for operation in botocore.loaders.Loader().load_service_model(service, "service-2")["operations"].values():
            found.add(re.sub("<[^>]*>", "", operation.get("documentation", "")).strip().split(". ")[0][:300])
    return sorted(found - {""}, key=lambda text: (len(text), text))


def normalized(vectors: Vectors) -> Vectors:
    return np.asarray(vectors / np.linalg.norm(vectors, axis=1, keepdims=True), dtype=np.float32)


def embed(texts: list[str]) -> Vectors:
    tokenizer = Tokenizer.from_file(hf_hub_download(MODEL, "tokenizer.json"))
    tokenizer.enable_padding()
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    model = onnxruntime.InferenceSession(hf_hub_download(MODEL, "onnx/model.onnx"), options)
    sums = []
    for first in range(0, len(texts), 32):
        batch = tokenizer.encode_batch(texts[first : first + 32])
        ids, mask = np.array([it.ids for it in batch]), np.array([it.attention_mask for it in batch])
        tokens = model.run(None, {"input_ids": ids, "attention_mask": mask, "token_type_ids": 0 * ids})[0]
        sums.append((tokens * mask[:, :, None]).sum(axis=1))
    return normalized(np.concatenate(sums))


def real_vectors(cache: Path) -> Vectors:
    """Returns the embeddings of all sentences. Computing them takes minutes, so they are kept in the file `cache`."""
    if not cache.exists():
        partial = cache.with_suffix(".partial.npy")
        np.save(partial, embed(sentences()))
        partial.rename(cache)
    return np.asarray(np.load(cache), dtype=np.float32)
