"""Real models in their makers' libraries, and the files made from them, which are kept between runs."""

import gzip
import json
import os
import shutil
from pathlib import Path

import numpy as np
import pytest
import torch
from huggingface_hub import hf_hub_download
from safetensors.torch import load_file
from transformers import AutoModel, AutoModelForSequenceClassification, AutoTokenizer

CACHE = Path(os.environ["ELACSYM_TEST_MODEL_FILES"])
EMBEDDER = "sentence-transformers/all-MiniLM-L6-v2"
EMBEDDER_ONNX = "Xenova/all-MiniLM-L6-v2"
RERANKER = "cross-encoder/ms-marco-MiniLM-L6-v2"
COLBERT = "colbert-ir/colbertv2.0"

torch.set_num_threads(1)
torch.set_grad_enabled(False)


def data_file(test, variable, name):
    if variable not in os.environ:
        pytest.skip(f"{test}: {variable} unset")
    return Path(os.environ[variable]) / name


def records(path):
    with (gzip.open if path.suffix == ".gz" else open)(path, "rt", encoding="utf-8") as lines:
        return [json.loads(line) for line in lines]


def exported_reranker():
    """Exports the cross-encoder to ONNX, as a user would whose model has no export."""
    folder = CACHE / "reranker"
    if not folder.exists():
        draft = CACHE / "reranker-draft"
        shutil.rmtree(draft, ignore_errors=True)
        tokenizer = AutoTokenizer.from_pretrained(RERANKER)
        tokenizer.save_pretrained(draft)
        model = AutoModelForSequenceClassification.from_pretrained(RERANKER, attn_implementation="eager").eval()
        sample, names = tokenizer("a", "b", return_tensors="pt"), ["input_ids", "attention_mask", "token_type_ids"]
        torch.onnx.export(
            model,
            tuple(sample[name] for name in names),
            draft / "model.onnx",
            input_names=names,
            output_names=["logits"],
            dynamic_axes={name: {0: "batch", 1: "tokens"} for name in names},
            dynamo=False,
        )
        draft.rename(folder)
    return folder


def token_vectors(name, texts, is_query):
    """ColBERT's vectors of each text. A query is filled up with masks, as in training."""
    path = CACHE / f"colbert-{name}-{len(texts)}.npz"
    if not path.exists():
        tokenizer = AutoTokenizer.from_pretrained(COLBERT)
        model = AutoModel.from_pretrained(COLBERT, add_pooling_layer=False).eval()
        projection = load_file(hf_hub_download(COLBERT, "model.safetensors"))["linear.weight"]
        marker, vectors = tokenizer.convert_tokens_to_ids("[unused0]" if is_query else "[unused1]"), []
        options = {"padding": "max_length", "max_length": 32} if is_query else {"padding": True, "max_length": 40}
        for start in range(0, len(texts), 32):
            batch = tokenizer([f". {text}" for text in texts[start : start + 32]], truncation=True, **options)
            ids, mask = torch.tensor(batch["input_ids"]), torch.tensor(batch["attention_mask"])
            ids[:, 1] = marker
            if is_query:
                ids[mask == 0] = tokenizer.mask_token_id
            output = torch.nn.functional.normalize(model(ids, mask).last_hidden_state @ projection.T, dim=-1)
            vectors += [
                one.numpy() if is_query else one[kept == 1].numpy() for one, kept in zip(output, mask, strict=True)
            ]
        CACHE.mkdir(parents=True, exist_ok=True)
        np.savez(path, vectors=np.concatenate(vectors), ends=np.cumsum([len(one) for one in vectors]))
    with np.load(path) as saved:
        return np.split(saved["vectors"], saved["ends"][:-1])
