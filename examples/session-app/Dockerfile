# docker build -t local/stator-session-app:example examples/session-app
FROM python:3.13-slim
RUN pip install --no-cache-dir boto3
COPY app.py /app.py
COPY todo/index.html /todo/
USER 65532:65532
ENTRYPOINT ["python3", "/app.py"]
